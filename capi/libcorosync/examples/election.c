/* Elects a leader among its copies in the cluster, and exchanges ordered messages with them. */
#include <corosync/cpg.h>
#include <corosync/quorum.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

static unsigned int own_node;
static int is_first;

static void check(cs_error_t result, const char *call)
{
    if (result != CS_OK) {
        fprintf(stderr, "%s failed with error %d\n", call, (int)result);
        exit(1);
    }
}

static void on_message(cpg_handle_t cpg, const struct cpg_name *group, uint32_t node,
                       uint32_t pid, void *message, size_t length)
{
    (void)cpg, (void)group;
    printf("%u:%u says: %.*s\n", node, pid, (int)length, (const char *)message);
}

static void on_change(cpg_handle_t cpg, const struct cpg_name *group,
                      const struct cpg_address *members, size_t member_count,
                      const struct cpg_address *left, size_t left_count,
                      const struct cpg_address *joined, size_t joined_count)
{
    (void)cpg, (void)group, (void)left, (void)left_count, (void)joined, (void)joined_count;
    is_first = member_count > 0 && members[0].nodeid == own_node
               && members[0].pid == (uint32_t)getpid();
}

int main(void)
{
    cpg_callbacks_t callbacks = {on_message, on_change};
    struct cpg_name group = {8, "election"}; /* The length does not count the final zero. */
    struct pollfd events = {.events = POLLIN};
    cpg_handle_t cpg;
    quorum_handle_t quorum;
    uint32_t quorum_type;
    const char *last_role = "";
    unsigned int sent = 0;
    uint64_t next_send = 0;

    setlinebuf(stdout);
    check(cpg_initialize(&cpg, &callbacks), "cpg_initialize");
    check(quorum_initialize(&quorum, NULL, &quorum_type), "quorum_initialize");
    check(cpg_local_get(cpg, &own_node), "cpg_local_get");
    check(cpg_fd_get(cpg, &events.fd), "cpg_fd_get");
    check(cpg_join(cpg, &group), "cpg_join");

    for (;;) {
        /* Handle every event that is waiting before deciding on the role. */
        poll(&events, 1, 100);
        check(cpg_dispatch(cpg, CS_DISPATCH_ALL), "cpg_dispatch");

        /* A group keeps working without quorum, so being its first member is not enough. */
        int is_quorate;
        check(quorum_getquorate(quorum, &is_quorate), "quorum_getquorate");
        const char *role = !is_quorate ? "no quorum" : is_first ? "leader" : "follower";
        if (strcmp(role, last_role) != 0) {
            printf("role: %s\n", role);
            last_role = role;
        }

        if (is_quorate && cs_timestamp_get() >= next_send) {
            char text[64];
            snprintf(text, sizeof text, "message %u as %s", sent + 1, role);
            struct iovec message = {text, strlen(text)};
            cs_error_t result = cpg_mcast_joined(cpg, CPG_TYPE_AGREED, &message, 1);
            if (result == CS_ERR_TRY_AGAIN)
                continue; /* The daemon is busy, and nothing was sent. */
            check(result, "cpg_mcast_joined");
            sent++;
            next_send = cs_timestamp_get() + CS_TIME_NS_IN_SEC;
        }
    }
}
