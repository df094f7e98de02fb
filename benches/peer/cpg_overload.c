/*
 * The programs of an overloaded cluster, for both corosync and cman. Used by
 * `cargo xtask bench peer --rows overload` and by the end-to-end tests.
 *
 *   cpg_overload MEMBERS SECONDS bulk SIZE COUNT TOTAL READ_MS
 *   cpg_overload MEMBERS SECONDS bystander
 *
 * Each role has its own group. When that has MEMBERS processes, the program runs for SECONDS and
 * then prints its result as JSON. "bulk" sends up to COUNT messages of SIZE bytes as fast as it may,
 * and spends READ_MS on each message that it receives. It ends early when it has received TOTAL
 * messages. "bystander" sends a small message now and then, and measures how long that takes to
 * come back.
 */
#include <corosync/cpg.h>
#include <pthread.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#define RETRY_US 200
#define END_CHECK_US 20000
#define BYSTANDER_PAUSE_US 50000

static cpg_handle_t cpg;
static bool is_bystander;
static uint64_t members_wanted, size = 64, count = UINT64_MAX, total = UINT64_MAX, read_ms;

/* The mutex protects everything below it. Times are in seconds. */
static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static pthread_cond_t changed = PTHREAD_COND_INITIALIZER;
static double started_at, received_at, received_bytes;
static double waiting_since, longest_wait;

static double now(void)
{
	struct timespec time;
	clock_gettime(CLOCK_MONOTONIC, &time);
	return (double)time.tv_sec + (double)time.tv_nsec / 1e9;
}

/* Returns whether a call has to be repeated. Ends the program if the call has failed. */
static bool must_retry(cs_error_t error, const char *call)
{
	if (error == CS_OK)
		return false;
	if (error != CS_ERR_TRY_AGAIN) {
		fprintf(stderr, "cpg_overload: %s failed with error %d\n", call, error);
		_exit(1);
	}
	usleep(RETRY_US);
	return true;
}

static void end_wait(void)
{
	if (waiting_since > 0 && now() - waiting_since > longest_wait)
		longest_wait = now() - waiting_since;
	waiting_since = 0;
	pthread_cond_broadcast(&changed);
}

static void on_message(cpg_handle_t handle, const struct cpg_name *group, uint32_t node,
		       uint32_t pid, void *message, size_t length)
{
	(void)handle, (void)group, (void)node, (void)message;
	pthread_mutex_lock(&mutex);
	received_at = now();
	received_bytes += (double)length;
	/* All nodes run on one machine, so the process id identifies the sender. */
	if (is_bystander && pid == (uint32_t)getpid())
		end_wait();
	pthread_mutex_unlock(&mutex);
	if (read_ms > 0)
		usleep(read_ms * 1000);
}

static void on_change(cpg_handle_t handle, const struct cpg_name *group,
		      const struct cpg_address *members, size_t member_count,
		      const struct cpg_address *left, size_t left_count,
		      const struct cpg_address *joined, size_t joined_count)
{
	(void)handle, (void)group, (void)members, (void)left, (void)left_count, (void)joined,
		(void)joined_count;
	pthread_mutex_lock(&mutex);
	if (started_at == 0 && member_count >= members_wanted)
		started_at = received_at = now();
	pthread_cond_broadcast(&changed);
	pthread_mutex_unlock(&mutex);
}

static void *receive_all(void *nothing)
{
	while (must_retry(cpg_dispatch(cpg, CS_DISPATCH_BLOCKING), "cpg_dispatch"))
		;
	return nothing;
}

/* Waits for the previous message of the bystander, pauses, and starts the clock for the next. */
static void await_turn(void)
{
	pthread_mutex_lock(&mutex);
	while (waiting_since > 0)
		pthread_cond_wait(&changed, &mutex);
	pthread_mutex_unlock(&mutex);
	usleep(BYSTANDER_PAUSE_US);
	pthread_mutex_lock(&mutex);
	waiting_since = now();
	pthread_mutex_unlock(&mutex);
}

static void *send_all(void *payload)
{
	struct iovec part = { .iov_base = payload, .iov_len = size };
	for (uint64_t sent = 0; sent < count; sent++) {
		if (is_bystander)
			await_turn();
		while (must_retry(cpg_mcast_joined(cpg, CPG_TYPE_AGREED, &part, 1), "sending"))
			;
	}
	return NULL;
}

int main(int argc, char **argv)
{
	is_bystander = argc == 4 && strcmp(argv[3], "bystander") == 0;
	if (argc == 8 && strcmp(argv[3], "bulk") == 0) {
		size = strtoull(argv[4], NULL, 10);
		count = strtoull(argv[5], NULL, 10);
		total = strtoull(argv[6], NULL, 10);
		read_ms = strtoull(argv[7], NULL, 10);
	} else if (!is_bystander) {
		fprintf(stderr, "usage: cpg_overload MEMBERS SECONDS bulk SIZE COUNT TOTAL READ_MS\n"
				"       cpg_overload MEMBERS SECONDS bystander\n");
		return 2;
	}
	members_wanted = strtoull(argv[1], NULL, 10);

	cpg_callbacks_t callbacks = { .cpg_deliver_fn = on_message, .cpg_confchg_fn = on_change };
	struct cpg_name group = { .length = strlen(argv[3]) };
	strcpy(group.value, argv[3]);
	while (must_retry(cpg_initialize(&cpg, &callbacks), "cpg_initialize"))
		;
	while (must_retry(cpg_join(cpg, &group), "cpg_join"))
		;

	pthread_t receiver, sender;
	void *payload = calloc(1, size);
	if (payload == NULL || pthread_create(&receiver, NULL, receive_all, NULL) != 0)
		return 1;
	pthread_mutex_lock(&mutex);
	while (started_at == 0)
		pthread_cond_wait(&changed, &mutex);
	pthread_mutex_unlock(&mutex);
	if (pthread_create(&sender, NULL, send_all, payload) != 0)
		return 1;
	pthread_mutex_lock(&mutex);
	while (now() < started_at + atof(argv[2]) && received_bytes < (double)total * (double)size) {
		pthread_mutex_unlock(&mutex);
		usleep(END_CHECK_US);
		pthread_mutex_lock(&mutex);
	}

	/* A message that has still not come back counts as well. */
	end_wait();
	printf("{\"bytes\": %.0f, \"seconds\": %.3f, \"longest_wait_ms\": %.1f}\n", received_bytes,
	       received_at - started_at, longest_wait * 1e3);
	fflush(stdout);
	/* The other threads may be blocked in the library. */
	_exit(0);
}
