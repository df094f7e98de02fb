/*
 * What the machine and the network of the lab can do by themselves, without any protocol. Built
 * and run by `cargo xtask bench peer`.
 *
 *   wire send OWN SIZE SECONDS       multicast datagrams of SIZE bytes as fast as they are taken
 *   wire receive OWN SIZE            count them until none comes for a while
 *   wire echo OWN                    return each datagram to its sender, for ever
 *   wire ping OWN PEER SIZE COUNT    send a datagram to an echo and wait for it, COUNT times
 *   wire bare OWN ROLE RATE COUNT    a client, and a daemon that only forwards its messages;
 *                                    ROLE is sender, coordinator or receiver
 *
 * OWN and PEER are IPv4 addresses.
 */
#define _GNU_SOURCE
#include <arpa/inet.h>
#include <netinet/in.h>
#include <poll.h>
#include <sched.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

#define BATCH 64
#define DATAGRAM_MAX 2048
#define BUFFER_BYTES (8 << 20)
#define GROUP "239.192.7.7"
#define GROUP_PORT 7001
#define ECHO_PORT 7002
#define WARM_UP 100
#define REALTIME_PRIORITY 49

static unsigned char data[BATCH][DATAGRAM_MAX];
static struct iovec parts[BATCH];
static struct mmsghdr batch[BATCH];

static uint64_t now_ns(void)
{
	struct timespec t;
	clock_gettime(CLOCK_MONOTONIC, &t);
	return (uint64_t)t.tv_sec * 1000000000ull + (uint64_t)t.tv_nsec;
}

static void fail(const char *what)
{
	perror(what);
	exit(1);
}

static struct sockaddr_in address(const char *text, uint16_t port)
{
	struct sockaddr_in address = { .sin_family = AF_INET, .sin_port = htons(port) };
	if (inet_pton(AF_INET, text, &address.sin_addr) != 1) {
		fprintf(stderr, "wire: %s is no IPv4 address\n", text);
		exit(2);
	}
	return address;
}

static int open_socket(const struct sockaddr_in *bound, long timeout_ms)
{
	int size = BUFFER_BYTES;
	struct timeval timeout = { .tv_sec = timeout_ms / 1000,
				   .tv_usec = timeout_ms % 1000 * 1000 };
	int sock = socket(AF_INET, SOCK_DGRAM, 0);
	if (sock < 0 || bind(sock, (const struct sockaddr *)bound, sizeof *bound) < 0)
		fail("wire: cannot open a socket");
	if (setsockopt(sock, SOL_SOCKET, SO_RCVBUFFORCE, &size, sizeof size) < 0 ||
	    setsockopt(sock, SOL_SOCKET, SO_SNDBUFFORCE, &size, sizeof size) < 0 ||
	    setsockopt(sock, SOL_SOCKET, SO_RCVTIMEO, &timeout, sizeof timeout) < 0)
		fail("wire: cannot prepare a socket");
	return sock;
}

static void prepare_batch(size_t size)
{
	for (int i = 0; i < BATCH; i++) {
		parts[i] = (struct iovec){ .iov_base = data[i], .iov_len = size };
		batch[i].msg_hdr = (struct msghdr){ .msg_iov = &parts[i], .msg_iovlen = 1 };
	}
}

static void print_rate(const char *what, uint64_t count, size_t size, uint64_t ns)
{
	double seconds = (double)ns / 1e9;
	double rate = seconds > 0 ? (double)count / seconds : 0;
	printf("{\"%s\": %llu, \"per_second\": %.1f, \"megabytes_per_second\": %.2f}\n", what,
	       (unsigned long long)count, rate, rate * (double)size / 1e6);
}

static int send_group(const char *own, size_t size, double seconds)
{
	struct sockaddr_in self = address(own, 0), group = address(GROUP, GROUP_PORT);
	int sock = open_socket(&self, 1000);
	uint64_t count = 0, begin, end;
	if (setsockopt(sock, IPPROTO_IP, IP_MULTICAST_IF, &self.sin_addr, sizeof self.sin_addr) < 0 ||
	    connect(sock, (struct sockaddr *)&group, sizeof group) < 0)
		fail("wire: cannot send to the group");
	prepare_batch(size);
	begin = now_ns();
	end = begin + (uint64_t)(seconds * 1e9);
	while (now_ns() < end) {
		int taken = sendmmsg(sock, batch, BATCH, 0);
		if (taken > 0)
			count += (uint64_t)taken;
	}
	print_rate("sent", count, size, now_ns() - begin);
	return 0;
}

/* A socket that sends to the group, and receives what others send to it. */
static int join_group(const char *own)
{
	struct sockaddr_in group = address(GROUP, GROUP_PORT);
	struct ip_mreqn membership = { .imr_multiaddr = group.sin_addr,
				       .imr_address = address(own, 0).sin_addr };
	/* Long enough for the sender to start, and the end when it has ended. */
	int sock = open_socket(&group, 1000), loop = 0;
	if (setsockopt(sock, IPPROTO_IP, IP_ADD_MEMBERSHIP, &membership, sizeof membership) < 0 ||
	    setsockopt(sock, IPPROTO_IP, IP_MULTICAST_IF, &membership, sizeof membership) < 0 ||
	    setsockopt(sock, IPPROTO_IP, IP_MULTICAST_LOOP, &loop, sizeof loop) < 0)
		fail("wire: cannot join the group");
	return sock;
}

static int receive_group(const char *own, size_t size)
{
	int sock = join_group(own);
	uint64_t count = 0, first = 0, last = 0;
	prepare_batch(DATAGRAM_MAX);
	for (;;) {
		int came = recvmmsg(sock, batch, BATCH, MSG_WAITFORONE, NULL);
		if (came <= 0)
			break;
		last = now_ns();
		if (count == 0)
			first = last;
		count += (uint64_t)came;
	}
	print_rate("received", count, size, last - first);
	return count > 0 ? 0 : 1;
}

static _Noreturn void echo(const char *own)
{
	struct sockaddr_in self = address(own, ECHO_PORT);
	int sock = open_socket(&self, 0);
	for (;;) {
		struct sockaddr_in from;
		socklen_t length = sizeof from;
		ssize_t came = recvfrom(sock, data[0], DATAGRAM_MAX, 0, (struct sockaddr *)&from,
					&length);
		if (came >= 0)
			sendto(sock, data[0], (size_t)came, 0, (struct sockaddr *)&from, length);
	}
}

static int compare(const void *one, const void *other)
{
	uint64_t a = *(const uint64_t *)one, b = *(const uint64_t *)other;
	return (a > b) - (a < b);
}

static void print_times(uint64_t *times, size_t count)
{
	qsort(times, count, sizeof *times, compare);
	printf("{\"p50_us\": %.1f, \"p99_us\": %.1f}\n", (double)times[count / 2] / 1e3,
	       (double)times[count * 99 / 100] / 1e3);
}

static int ping(const char *own, const char *peer, size_t size, size_t count)
{
	struct sockaddr_in self = address(own, 0), other = address(peer, ECHO_PORT);
	int sock = open_socket(&self, 1000);
	uint64_t *trips = calloc(count + WARM_UP, sizeof *trips);
	if (trips == NULL || connect(sock, (struct sockaddr *)&other, sizeof other) < 0)
		fail("wire: cannot ping");
	for (size_t i = 0; i < count + WARM_UP; i++) {
		uint64_t begin = now_ns();
		if (send(sock, data[0], size, 0) < 0 || recv(sock, data[0], DATAGRAM_MAX, 0) < 0)
			fail("wire: no echo");
		trips[i] = now_ns() - begin;
	}
	print_times(trips + WARM_UP, count);
	return 0;
}

/* Sleeps until the message with this index is due. */
static void pace(uint64_t begin, uint64_t rate, size_t index)
{
	uint64_t at = begin + (index + 1) * 1000000000ull / rate;
	struct timespec until = { (time_t)(at / 1000000000), (long)(at % 1000000000) };
	clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &until, NULL);
}

/* A message of 64 bytes between bare daemons. */
struct message {
	uint64_t sent;
	bool is_ordered;
	char rest[55];
};

/*
 * Makes only the system calls without which a message gets no order: the sender multicasts it, the
 * coordinator multicasts its order, and all pass it to their clients. It ends with its client.
 */
static int bare_daemon(int client, const char *own, bool coordinates)
{
	struct sockaddr_in group = address(GROUP, GROUP_PORT);
	struct sched_param priority = { .sched_priority = REALTIME_PRIORITY };
	int network = join_group(own);
	struct pollfd polled[] = { { client, POLLIN, 0 }, { network, POLLIN, 0 } };
	struct message message;
	if (sched_setscheduler(0, SCHED_FIFO, &priority) < 0)
		perror("wire: no real-time priority");
	while (poll(polled, 2, -1) > 0) {
		bool is_own = polled[0].revents != 0;
		if (read(is_own ? client : network, &message, sizeof message) <= 0)
			return 0;
		message.is_ordered |= coordinates;
		if ((is_own || coordinates) && sendto(network, &message, sizeof message, 0,
						      (struct sockaddr *)&group, sizeof group) < 0)
			break;
		if (message.is_ordered && write(client, &message, sizeof message) < 0)
			break;
	}
	perror("wire: cannot forward a message");
	return 1;
}

/* The client of a bare daemon. */
static int bare(const char *own, const char *role, uint64_t rate, size_t count)
{
	uint64_t begin = now_ns(), *times = calloc(count, sizeof *times);
	int pair[2];
	pid_t child;
	if (times == NULL || socketpair(AF_UNIX, SOCK_SEQPACKET, 0, pair) < 0 || (child = fork()) < 0)
		fail("wire: cannot start a daemon");
	close(pair[child == 0 ? 0 : 1]);
	if (child == 0)
		return bare_daemon(pair[1], own, strcmp(role, "coordinator") == 0);
	for (size_t i = 0; i < count; i++) {
		struct message message = { 0 };
		if (strcmp(role, "sender") == 0) {
			pace(begin, rate, i);
			message.sent = now_ns();
			if (write(pair[0], &message, sizeof message) < 0)
				fail("wire: cannot send to the daemon");
		}
		if (read(pair[0], &message, sizeof message) <= 0)
			fail("wire: the daemon has ended");
		times[i] = now_ns() - message.sent;
	}
	close(pair[0]);
	wait(NULL);
	print_times(times, count);
	return 0;
}

int main(int count, char **words)
{
	const char *verb = count > 2 ? words[1] : "";
	size_t size = count > 3 ? strtoul(words[count > 5 ? 4 : 3], NULL, 10) : 0;
	bool fits = size > 0 && size <= DATAGRAM_MAX;
	if (count == 5 && fits && strcmp(verb, "send") == 0)
		return send_group(words[2], size, atof(words[4]));
	if (count == 4 && fits && strcmp(verb, "receive") == 0)
		return receive_group(words[2], size);
	if (count == 3 && strcmp(verb, "echo") == 0)
		echo(words[2]);
	if (count == 6 && fits && atoi(words[5]) > 0 && strcmp(verb, "ping") == 0)
		return ping(words[2], words[3], size, (size_t)atoi(words[5]));
	if (count == 6 && atoi(words[4]) > 0 && atoi(words[5]) > 0 && strcmp(verb, "bare") == 0)
		return bare(words[2], words[3], (uint64_t)atoi(words[4]), (size_t)atoi(words[5]));
	fprintf(stderr, "usage: wire send OWN SIZE SECONDS | receive OWN SIZE | echo OWN |\n"
			"       ping OWN PEER SIZE COUNT | bare OWN ROLE RATE COUNT\n"
			"SIZE is at most %d\n",
		DATAGRAM_MAX);
	return 2;
}
