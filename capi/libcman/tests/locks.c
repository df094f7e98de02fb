/* Locks on one node. */
#include "check.h"
#include <pthread.h>
#include <sys/wait.h>

static void bad_arguments(void)
{
    char name[CMAN_MAX_LOCK_NAME_LEN + 2] = { 0 };
    cman_handle_t handle = cman_init(NULL);
    cman_lock_t lock = NULL;

    memset(name, 'x', CMAN_MAX_LOCK_NAME_LEN + 1);
    FAILS(EINVAL, cman_lock_acquire(name, 0, &lock));
    FAILS(EINVAL, cman_lock_acquire(NULL, 0, &lock));
    FAILS(EINVAL, cman_lock_acquire("", 0, &lock));
    FAILS(EINVAL, cman_lock_acquire("a\nb", 0, &lock));
    FAILS(EINVAL, cman_lock_acquire("service/web", 0, &lock));
    FAILS(EINVAL, cman_lock_acquire("job", 0, NULL));
    FAILS(EINVAL, cman_lock_is_held(NULL));
    FAILS(EINVAL, cman_lock_release((cman_lock_t)handle));
    CHECK(lock == NULL);
    SUCCEEDS(cman_lock_acquire(name + 1, CMAN_LOCK_NO_WAIT, &lock));
    FAILS(EINVAL, cman_lock_get_token(lock, NULL));
    FAILS(EINVAL, cman_finish(lock));
    SUCCEEDS(cman_lock_release(lock));
    SUCCEEDS(cman_finish(handle));
}

static void one_holder_at_a_time(void)
{
    cman_lock_t lock, other;
    uint64_t first, second;
    struct pollfd news = { .events = POLLIN };

    SUCCEEDS(cman_lock_acquire("job", CMAN_LOCK_FOREVER, &lock));
    SUCCEEDS(cman_lock_get_token(lock, &first));
    FAILS(EBUSY, cman_lock_acquire("job", CMAN_LOCK_NO_WAIT, &other));
    FAILS(ETIMEDOUT, cman_lock_acquire("job", 50, &other));
    /* Longer than one lease. */
    RETURNS(0, cman_lock_wait(lock, 2000));
    RETURNS(1, cman_lock_is_held(lock));
    CHECK((news.fd = cman_lock_get_fd(lock)) >= 0);
    RETURNS(0, poll(&news, 1, 0));
    SUCCEEDS(cman_lock_release(lock));

    FAILS(EINVAL, cman_lock_is_held(lock));
    FAILS(EINVAL, cman_lock_wait(lock, 0));
    FAILS(EINVAL, cman_lock_get_fd(lock));
    FAILS(EINVAL, cman_lock_release(lock));
    SUCCEEDS(cman_lock_acquire("job", CMAN_LOCK_NO_WAIT, &other));
    SUCCEEDS(cman_lock_get_token(other, &second));
    CHECK(first < second);
    SUCCEEDS(cman_lock_release(other));
}

static void a_child_only_closes_its_copy(void)
{
    cman_lock_t lock, other;
    pid_t child;
    int status;

    SUCCEEDS(cman_lock_acquire("job", PATIENCE_MS, &lock));
    CHECK((child = fork()) >= 0);
    if (child == 0)
        _exit(cman_lock_release(lock));
    CHECK(waitpid(child, &status, 0) == child && status == 0);
    FAILS(EBUSY, cman_lock_acquire("job", CMAN_LOCK_NO_WAIT, &other));
    RETURNS(0, cman_lock_wait(lock, 0));
    SUCCEEDS(cman_lock_release(lock));
}

/* Requests the lock, or waits for its end. */
static void *wait_for_ever(void *held)
{
    static cman_lock_t never;

    if (held)
        cman_lock_wait(held, CMAN_LOCK_FOREVER);
    else
        cman_lock_acquire("job", CMAN_LOCK_FOREVER, &never);
    return NULL;
}

static void waiting_threads_are_cancelled(void)
{
    cman_lock_t lock;
    pthread_t thread;
    void *result;
    int holds;

    SUCCEEDS(cman_lock_acquire("job", PATIENCE_MS, &lock));
    for (holds = 0; holds < 2; holds++) {
        SUCCEEDS(pthread_create(&thread, NULL, wait_for_ever, holds ? lock : NULL));
        poll(NULL, 0, 200);
        RETURNS(1, cman_lock_is_held(lock));
        SUCCEEDS(pthread_cancel(thread));
        SUCCEEDS(pthread_join(thread, &result));
        CHECK(result == PTHREAD_CANCELED);
    }
    SUCCEEDS(cman_lock_release(lock));
    SUCCEEDS(cman_lock_acquire("job", PATIENCE_MS, &lock));
    SUCCEEDS(cman_lock_release(lock));
}

int main(void)
{
    cman_lock_t lock;

    one_holder_at_a_time();
    bad_arguments();
    a_child_only_closes_its_copy();
    waiting_threads_are_cancelled();
    SUCCEEDS(setenv("CMAN_RUN_DIR", "/nonexistent", 1));
    FAILS(ENOENT, cman_lock_acquire("job", 0, &lock));
    return 0;
}
