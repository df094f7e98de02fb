"""Works on one node at a time. Start it on several nodes: python3 leader.py NAME"""

import ctypes
import os
import sys

# These constants mirror libcman.h.
CMAN_LOCK_FOREVER = -1
CMAN_LOCK_REVOKED = 1

# Each step of the work must be much shorter than the 2 s that the next holder waits.
STEP_MS = 500


def main(name: str) -> None:
    libcman = ctypes.CDLL("libcman.so.3", use_errno=True)
    lock, token = ctypes.c_void_p(), ctypes.c_uint64()
    if libcman.cman_lock_acquire(name.encode(), CMAN_LOCK_FOREVER, ctypes.byref(lock)) < 0:
        sys.exit(f"cman_lock_acquire: {os.strerror(ctypes.get_errno())}")
    libcman.cman_lock_get_token(lock, ctypes.byref(token))

    end = libcman.cman_lock_wait(lock, 0)
    while end == 0:
        print(f"leading with token {token.value}", flush=True)
        end = libcman.cman_lock_wait(lock, STEP_MS)

    print("handing over" if end == CMAN_LOCK_REVOKED else "lost")
    libcman.cman_lock_release(lock)


if __name__ == "__main__":
    main(sys.argv[1])
