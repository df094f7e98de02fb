/*
 * Works on one node at a time. Start it on several nodes.
 *
 *   cc leader.c -lcman -o leader
 *   leader report
 */
#include <inttypes.h>
#include <libcman.h>
#include <stdio.h>

/* Each step of the work must be much shorter than CMAN_LOCK_STOP_TIME_MS. */
#define STEP_MS 500

int main(int argc, char **argv)
{
    cman_lock_t lock;
    uint64_t token;
    int end;

    if (argc != 2) {
        fprintf(stderr, "usage: %s NAME\n", argv[0]);
        return 2;
    }
    setvbuf(stdout, NULL, _IOLBF, 0);
    if (cman_lock_acquire(argv[1], CMAN_LOCK_FOREVER, &lock) < 0) {
        perror("cman_lock_acquire");
        return 1;
    }
    cman_lock_get_token(lock, &token);

    /* A real program passes the token to what it changes, which refuses older ones. */
    for (end = cman_lock_wait(lock, 0); end == 0; end = cman_lock_wait(lock, STEP_MS))
        printf("leading with token %" PRIu64 "\n", token);

    puts(end == CMAN_LOCK_REVOKED ? "handing over" : "lost");
    cman_lock_release(lock);
    return 0;
}
