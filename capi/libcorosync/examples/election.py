"""Elects a leader among its copies in the cluster, and exchanges ordered messages with them."""

import ctypes
import os
import select
import sys
import time
from ctypes import byref, c_char_p, c_int, c_size_t, c_uint32, c_uint64, c_void_p

# These constants and types mirror corosync/corotypes.h and corosync/cpg.h.
CS_OK = 1
CS_ERR_TRY_AGAIN = 6
CS_DISPATCH_ALL = 2
CPG_TYPE_AGREED = 2

OnMessage = ctypes.CFUNCTYPE(None, c_uint64, c_void_p, c_uint32, c_uint32, c_void_p, c_size_t)
OnChange = ctypes.CFUNCTYPE(
    None, c_uint64, c_void_p, c_void_p, c_size_t, c_void_p, c_size_t, c_void_p, c_size_t
)


class Callbacks(ctypes.Structure):
    _fields_ = (("on_message", OnMessage), ("on_change", OnChange))


class Name(ctypes.Structure):
    _fields_ = (("length", c_uint32), ("value", ctypes.c_char * 128))


class Address(ctypes.Structure):
    _fields_ = (("node", c_uint32), ("pid", c_uint32), ("reason", c_uint32))


class Iovec(ctypes.Structure):
    _fields_ = (("base", c_char_p), ("length", c_size_t))


def check(result: int, call: str) -> None:
    if result != CS_OK:
        sys.exit(f"{call} failed with error {result}")


def main() -> None:
    libcpg = ctypes.CDLL("libcpg.so.4")
    libquorum = ctypes.CDLL("libquorum.so.5")
    # Handles have 64 bits. Keep them in c_uint64, because ctypes passes a plain int as 32 bits.
    cpg, quorum = c_uint64(), c_uint64()
    own_node, events, is_quorate = c_uint32(), c_int(), c_int()
    is_first = False

    def on_message(_cpg: int, _group: int, node: int, pid: int, data: int, length: int) -> None:
        text = ctypes.string_at(data, length).decode(errors="replace")
        print(f"{node}:{pid} says: {text}", flush=True)

    def on_change(_cpg: int, _group: int, members: int, count: int, *_rest: int) -> None:
        nonlocal is_first
        is_first = False
        if count > 0:
            first = Address.from_address(members)
            is_first = (first.node, first.pid) == (own_node.value, os.getpid())

    # This variable must outlive the handle, or Python frees the callbacks while they are in use.
    callbacks = Callbacks(OnMessage(on_message), OnChange(on_change))
    check(libcpg.cpg_initialize(byref(cpg), byref(callbacks)), "cpg_initialize")
    check(libquorum.quorum_initialize(byref(quorum), None, byref(c_uint32())), "quorum_initialize")
    check(libcpg.cpg_local_get(cpg, byref(own_node)), "cpg_local_get")
    check(libcpg.cpg_fd_get(cpg, byref(events)), "cpg_fd_get")
    check(libcpg.cpg_join(cpg, byref(Name(8, b"election"))), "cpg_join")

    last_role = ""
    sent = 0
    next_send = time.monotonic()
    while True:
        # Handle every event that is waiting before deciding on the role.
        select.select([events.value], [], [], 0.1)
        check(libcpg.cpg_dispatch(cpg, CS_DISPATCH_ALL), "cpg_dispatch")

        # A group keeps working without quorum, so being its first member is not enough.
        check(libquorum.quorum_getquorate(quorum, byref(is_quorate)), "quorum_getquorate")
        role = "no quorum" if not is_quorate.value else "leader" if is_first else "follower"
        if role != last_role:
            print(f"role: {role}", flush=True)
            last_role = role

        if is_quorate.value and time.monotonic() >= next_send:
            text = f"message {sent + 1} as {role}".encode()
            result = libcpg.cpg_mcast_joined(cpg, CPG_TYPE_AGREED, byref(Iovec(text, len(text))), 1)
            if result == CS_ERR_TRY_AGAIN:
                continue  # The daemon is busy, and nothing was sent.
            check(result, "cpg_mcast_joined")
            sent += 1
            next_send = time.monotonic() + 1


if __name__ == "__main__":
    main()
