/*
 * libcman - membership, quorum, messages and administration of a cluster
 *
 * Programs for the libcman of 2006 to 2016 compile with this header, and run
 * with this library without a new build. libcman(3) is the manual.
 *
 * Functions that return int return -1 and set errno when they fail:
 *
 *   EINVAL     an argument is invalid, or the handle is invalid or of the wrong
 *              kind
 *   EPERM      the call needs a handle of cman_admin_init()
 *   EHOSTDOWN  the daemon has ended; only cman_finish() can use the handle
 *   ENOENT     queries: this node is not a member of the cluster yet
 *
 * The comments of the functions name further errors.
 */
#ifndef LIBCMAN_H
#define LIBCMAN_H

#include <netinet/in.h>
#include <stdint.h>
#include <sys/time.h>

#ifdef __cplusplus
extern "C" {
#endif

/* The version of the interface, as in libcman.so.3. */
#define LIBCMAN_VERSION 3

/* ---- Lengths, without the zero at the end of a string ---- */

#define CMAN_MAX_ADDR_LEN              28 /* in bytes */
#define CMAN_MAX_NODENAME_LEN         255
#define MAX_CLUSTER_NAME_LEN           16
#define CMAN_MAX_FENCE_AGENT_NAME_LEN 255 /* includes the zero */

/* ---- Special node ids ---- */

#define CMAN_NODEID_US     0 /* this node */
#define CMAN_NODEID_ALL    0 /* all nodes, for cman_send_data() */
#define CMAN_NODEID_QDISK -1 /* the quorum device, for cman_get_node() */

/* ---- Handles ---- */

/* A connection to the daemon. The value is no address. */
typedef void *cman_handle_t;

/*
 * Connects to the daemon. Each callback receives privdata. Returns NULL on
 * failure: ENOENT or ECONNREFUSED if no daemon runs, ETIMEDOUT if it does not
 * answer for two seconds, EACCES, or another error of the system. The
 * environment variable CMAN_RUN_DIR replaces the directory /run/cman.
 */
cman_handle_t cman_init(void *privdata);

/* The same for calls that change the cluster. It receives no events or data. */
cman_handle_t cman_admin_init(void *privdata);

/* Closes a handle and releases its port. May be called in a callback. */
int cman_finish(cman_handle_t handle);

int cman_setprivdata(cman_handle_t handle, void *privdata);
int cman_getprivdata(cman_handle_t handle, void **privdata);

/* ---- Events ---- */

/* The reason of an event, and the meaning of arg. */
typedef enum {
    CMAN_REASON_PORTCLOSED = 0,    /* node arg has released our port */
    CMAN_REASON_STATECHANGE = 1,   /* members or votes; arg: 1 with quorum */
    CMAN_REASON_PORTOPENED = 2,    /* node arg has bound our port */
    CMAN_REASON_TRY_SHUTDOWN = 3,  /* may the node leave? arg: CMAN_SHUTDOWN_... */
    CMAN_REASON_CONFIG_UPDATE = 4  /* version arg of the configuration */
} cman_call_reason_t;

typedef void (*cman_callback_t)(cman_handle_t handle, void *privdata,
                                int reason, int arg);

/* The node ids of the members, of those that left, and of those that joined. */
typedef void (*cman_confchgcallback_t)(cman_handle_t handle, void *privdata,
                                       unsigned int *member_list,
                                       int member_list_entries,
                                       unsigned int *left_list,
                                       int left_list_entries,
                                       unsigned int *joined_list,
                                       int joined_list_entries);

/* A message to our port. port and nodeid are those of the sender. */
typedef void (*cman_datacallback_t)(cman_handle_t handle, void *privdata,
                                    char *buf, int len, uint8_t port,
                                    int nodeid);

int cman_start_notification(cman_handle_t handle, cman_callback_t callback);
int cman_stop_notification(cman_handle_t handle);

/* Every change of the members. */
int cman_start_confchg(cman_handle_t handle, cman_confchgcallback_t callback);
int cman_stop_confchg(cman_handle_t handle);

/* The answer to CMAN_REASON_TRY_SHUTDOWN: 1 for yes, 0 for no. */
int cman_replyto_shutdown(cman_handle_t handle, int yesno);

/*
 * Returns a descriptor for poll(2) and similar functions. It is readable when
 * cman_dispatch() has something to do, and reports POLLHUP when the daemon has
 * ended. It stays the same until cman_finish(). Do not read or close it.
 */
int cman_get_fd(cman_handle_t handle);

#define CMAN_DISPATCH_ONE           0 /* one message, if there is one */
#define CMAN_DISPATCH_ALL           1 /* all that have arrived */
#define CMAN_DISPATCH_BLOCKING      2 /* wait for one; with ALL, until the daemon ends */
#define CMAN_DISPATCH_IGNORE_REPLY  4 /* without effect */
#define CMAN_DISPATCH_IGNORE_DATA   8 /* keep messages to our port */
#define CMAN_DISPATCH_IGNORE_EVENT 16 /* keep all others */
#define CMAN_DISPATCH_TYPE_MASK     3
#define CMAN_DISPATCH_IGNORE_MASK  46

/*
 * Calls the callbacks. With ONE it returns a positive number if there was a
 * message, and 0 if there was none. With ALL it returns 0. A signal ends waiting
 * with 0. EHOSTDOWN: the daemon has ended, and no message is left.
 */
int cman_dispatch(cman_handle_t handle, int flags);

/* ---- Nodes ---- */

/* cna_address contains a struct sockaddr_in or sockaddr_in6. Only its family and
   address are set. cna_addrlen is its length. */
typedef struct cman_node_address {
    int  cna_addrlen;
    char cna_address[CMAN_MAX_ADDR_LEN];
} cman_node_address_t;

typedef struct cman_node {
    int                 cn_nodeid;
    cman_node_address_t cn_address;     /* the first of its addresses */
    char                cn_name[CMAN_MAX_NODENAME_LEN + 1];
    int                 cn_member;      /* 1 for a member of the cluster */
    int                 cn_incarnation; /* the generation in which it joined */
    struct timeval      cn_jointime;    /* the time of that */
} cman_node_t;

/* The number of configured nodes, plus one if there is a quorum device. */
int cman_get_node_count(cman_handle_t handle);

/* All configured nodes by id, at most maxnodes. The quorum device is the last,
   with cn_nodeid 0. */
int cman_get_nodes(cman_handle_t handle, int maxnodes, int *retnodes,
                   cman_node_t *nodes);

/* Nodes that carry state which must not be merged with ours. */
int cman_get_disallowed_nodes(cman_handle_t handle, int maxnodes,
                              int *retnodes, cman_node_t *nodes);

/* One node, by node->cn_name, or by nodeid if that is empty. So clear the structure
   before you search by nodeid. With CMAN_NODEID_QDISK it returns the quorum
   device and ignores the name. ENOENT: there is none. */
int cman_get_node(cman_handle_t handle, int nodeid, cman_node_t *node);

/* The votes of a node, and why it left. Since cluster 3.0. */
typedef struct cman_node_extra {
    int cnx_nodeid;
    int cnx_state; /* CLUSTER_NODESTATE_... */
    int cnx_votes;
    int cnx_expected_votes; /* of the whole cluster */
    int cnx_leave_reason;   /* CLUSTER_LEAVEREASON_... */
} cman_node_extra_t;

/* EINVAL: there is no such node. */
int cman_get_node_extra(cman_handle_t handle, int nodeid,
                        cman_node_extra_t *node);

/* In cnx_leave_reason */
#define CLUSTER_LEAVEREASON_DOWN         0 /* it left, or never was a member */
#define CLUSTER_LEAVEREASON_KILLED       1
#define CLUSTER_LEAVEREASON_PANIC        2
#define CLUSTER_LEAVEREASON_REMOVED      3 /* left, and gave up its votes */
#define CLUSTER_LEAVEREASON_REJECTED     4
#define CLUSTER_LEAVEREASON_INCONSISTENT 5
#define CLUSTER_LEAVEREASON_DEAD         6 /* sent no heartbeats */
#define CLUSTER_LEAVEREASON_NORESPONSE   7

/* In ei_node_state, cnx_state and qi_state */
#define CLUSTER_NODESTATE_JOINING    1
#define CLUSTER_NODESTATE_MEMBER     2
#define CLUSTER_NODESTATE_DEAD       3
#define CLUSTER_NODESTATE_LEAVING    4
#define CLUSTER_NODESTATE_DISALLOWED 5

/* All addresses of a member. *num_addrs may be more than max_addrs. */
int cman_get_node_addrs(cman_handle_t handle, int nodeid, int max_addrs,
                        int *num_addrs, struct cman_node_address *addrs);

/* Whether a node has bound a port: 1 or 0. EBUSY: not known yet, try again;
   ENOTCONN: not a member; ENOENT: no such node. */
int cman_is_listening(cman_handle_t handle, int nodeid, uint8_t port);

/* The last fencing of a node: its time, whether it was after the node went down,
   and its agent. agent is NULL, or has CMAN_MAX_FENCE_AGENT_NAME_LEN bytes.
   EINVAL: no such node. */
int cman_get_fenceinfo(cman_handle_t handle, int nodeid, uint64_t *fence_time,
                       int *fenced, char *agent);

/* ---- The cluster, and the daemon ---- */

typedef struct cman_cluster {
    char     ci_name[MAX_CLUSTER_NAME_LEN + 1];
    uint16_t ci_number;
    uint32_t ci_generation; /* changes with the members */
} cman_cluster_t;

typedef struct cman_version {
    unsigned int cv_major;
    unsigned int cv_minor;
    unsigned int cv_patch;
    unsigned int cv_config; /* of the configuration */
} cman_version_t;

/* In ei_flags */
#define CMAN_EXTRA_FLAG_2NODE      1
#define CMAN_EXTRA_FLAG_ERROR      2
#define CMAN_EXTRA_FLAG_SHUTDOWN   4
#define CMAN_EXTRA_FLAG_DISALLOWED 8
#define CMAN_EXTRA_FLAG_DIRTY     16
#define CMAN_EXTRA_FLAG_DISALLOWED_ENABLED 32

/* ei_ports: one bit for each bound port of this node; port 0 is the lowest bit of
   the first byte. ei_addresses: ei_num_addresses multicast addresses, then as
   many addresses of this node, each a struct sockaddr_storage. */
typedef struct cman_extra_info {
    int  ei_node_state;
    int  ei_flags;
    int  ei_node_votes;
    int  ei_total_votes;
    int  ei_expected_votes;
    int  ei_quorum;
    int  ei_members;
    char ei_ports[32];
    int  ei_num_addresses;
    char ei_addresses[1];
} cman_extra_info_t;

/* Whether this node has quorum: 1 or 0. */
int cman_is_quorate(cman_handle_t handle);

/* 1 if the daemon runs. */
int cman_is_active(cman_handle_t handle);

/* The number of programs with a handle on this node, including this one. */
int cman_get_subsys_count(cman_handle_t handle);

int cman_get_cluster(cman_handle_t handle, cman_cluster_t *clinfo);
int cman_get_version(cman_handle_t handle, cman_version_t *version);

/* maxlen is the size of info. If the addresses do not fit, ei_num_addresses is
   0. */
int cman_get_extra_info(cman_handle_t handle, cman_extra_info_t *info,
                        int maxlen);

/* ---- Messages ---- */

/*
 * Sends up to 1492 bytes to a port, from 1 to 255, or 0 for the port that this
 * handle has bound. The destination is one node, or all, including this one.
 * Returns a number greater than len. Waits while the queue is full. Other threads
 * may use the handle at the same time. flags has no effect.
 */
int cman_send_data(cman_handle_t handle, const void *buf, int len, int flags,
                   uint8_t port, int nodeid);

/* Binds a port of this node, from 1 to 255. A handle has one port. EADDRINUSE. */
int cman_start_recv_data(cman_handle_t handle, cman_datacallback_t callback,
                         uint8_t port);

/* No more callbacks. The port stays bound until cman_finish(). */
int cman_end_recv_data(cman_handle_t handle);

/* ---- Barriers: nodes wait for each other. A name has up to 32 bytes. ---- */

/* Flags of cman_barrier_register() */
#define CMAN_BARRIER_AUTODELETE 1 /* delete it when all have arrived */
#define CMAN_BARRIER_MULTISTEP  2 /* not supported */
#define CMAN_BARRIER_MANUAL     4
#define CMAN_BARRIER_ENABLED    8 /* without effect */
#define CMAN_BARRIER_CALLBACK  16

/* Attributes for cman_barrier_change() */
#define CMAN_BARRIER_SET_AUTODELETE 1
#define CMAN_BARRIER_SET_MULTISTEP  2
#define CMAN_BARRIER_SET_ENABLED    3 /* arg 1: this node has arrived */
#define CMAN_BARRIER_SET_NODES      4
#define CMAN_BARRIER_SET_CALLBACK   5
#define CMAN_BARRIER_SET_TIMEOUT    6 /* seconds */

/* nodes: the number of nodes that must arrive; 0: all members. */
int cman_barrier_register(cman_handle_t handle, const char *name, int flags,
                          int nodes);

/* ENOENT: no such barrier. */
int cman_barrier_change(cman_handle_t handle, const char *name, int flags,
                        int arg);

/* Waits until all have arrived. ENOENT, ETIMEDOUT. Returns ESRCH, which is
   positive, if a node was lost while waiting. */
int cman_barrier_wait(cman_handle_t handle, const char *name);
int cman_barrier_delete(cman_handle_t handle, const char *name);

/* ---- The quorum device: votes of a shared disk, for example ---- */

typedef struct cman_qdev_info {
    char qi_name[CMAN_MAX_NODENAME_LEN + 1];
    int  qi_state; /* CLUSTER_NODESTATE_MEMBER while it is alive, else _DEAD */
    int  qi_votes;
} cman_qdev_info_t;

/* The name in releases of 2007. */
typedef struct cman_qdev_info cman_qdev_info;

/* ENOENT: there is no device. */
int cman_get_quorum_device(cman_handle_t handle, struct cman_qdev_info *info);

/* The device is dead until it is polled. Registering it again changes its votes.
   EBUSY: a device with another name is registered; EALREADY: a node has that
   name. Admin. */
int cman_register_quorum_device(cman_handle_t handle, char *name, int votes);

/* Reports whether the device is available. Call it more often than every ten
   seconds. EINVAL: there is no device. Admin. */
int cman_poll_quorum_device(cman_handle_t handle, int isavailable);

/* Changes the name and the votes, but not whether the device is alive. EINVAL:
   there is no device. Since cluster 3.1. Admin. */
int cman_update_quorum_device(cman_handle_t handle, char *name, int votes);

/* EBUSY: the device is alive. Admin. */
int cman_unregister_quorum_device(cman_handle_t handle);

/* ---- Administration: needs a handle of cman_admin_init() ---- */

/* All nodes read their configuration again if cv_config differs from that of
   cman_get_version(). The other fields must be equal. */
int cman_set_version(cman_handle_t handle, const cman_version_t *version);

/* Changes the votes of a node while the daemons run. Without effect for a node
   that is down. ENOENT: no such node. */
int cman_set_votes(cman_handle_t handle, int votes, int nodeid);

/* Changes the expected votes of the cluster. EINVAL: too many or too few. */
int cman_set_expected_votes(cman_handle_t handle, int expected_votes);

/* Ends the daemon of a member at once. */
int cman_kill_node(cman_handle_t handle, int nodeid);

/* Reports that a node was fenced: the time in seconds since 1970, and the agent. */
int cman_node_fenced(cman_handle_t handle, int nodeid, uint64_t fence_time,
                     char *agent);

#define CMAN_SHUTDOWN_ANYWAY  1 /* even if programs object */
#define CMAN_SHUTDOWN_REMOVED 2 /* the other nodes expect fewer votes */

/* Asks the programs of this node, and leaves if none objects. EBUSY: a program
   objects or has not answered in time; EALREADY: a request is in progress. */
int cman_shutdown(cman_handle_t handle, int flags);

#define CMAN_LEAVEFLAG_DOWN       0
#define CMAN_LEAVEFLAG_REMOVED    3
#define CMAN_LEAVEFLAG_FORCE   0x10

/* Leaves without asking the programs. Prefer cman_shutdown(). */
int cman_leave_cluster(cman_handle_t handle, int reason);

/* Marks this node until its daemon ends: it carries state that must not be merged
   with that of other nodes. */
int cman_set_dirty(cman_handle_t handle);

#define CMAN_DEBUGLOG_NONE       0
#define CMAN_DEBUGLOG_BARRIER    2
#define CMAN_DEBUGLOG_MEMBERSHIP 4
#define CMAN_DEBUGLOG_DAEMON     8
#define CMAN_DEBUGLOG_AIS       16

/* Selects the parts of the daemon that log details. */
int cman_set_debuglog(cman_handle_t handle, int subsystems);

/* ---- Locks ---- */

/* A name that one program of the cluster holds at a time. It has a connection
   of its own, and needs no handle. The value is no address. */
typedef struct cman_lock *cman_lock_t;

#define CMAN_MAX_LOCK_NAME_LEN 128

/* The work under a lock must have ended this long after the last call that
   found the lock held. The next holder waits for that. */
#define CMAN_LOCK_STOP_TIME_MS 2000

#define CMAN_LOCK_NO_WAIT  0 /* as timeout_ms */
#define CMAN_LOCK_FOREVER -1

/* Waits until this process holds the lock. ETIMEDOUT: not within timeout_ms.
   With CMAN_LOCK_NO_WAIT, EBUSY: it has a holder; EAGAIN: the node has no
   quorum, waits for fencing, or leaves. ENOLCK: the daemon refuses. Also
   the errors of cman_init(). */
int cman_lock_acquire(const char *name, int timeout_ms, cman_lock_t *lock);

/* A number that is greater than that of each earlier holder, and below 2^53.
 * After quorum has passed to nodes that were absent, that needs wall clocks that agree. */
int cman_lock_get_token(cman_lock_t lock, uint64_t *token);

/* Returns 1 if the lock is held now, and 0 if it is lost. Never waits. */
int cman_lock_is_held(cman_lock_t lock);

#define CMAN_LOCK_REVOKED 1 /* still held: end the work, and release */
#define CMAN_LOCK_LOST    2 /* end the work at once, and release */

/* Waits until the work has to end, and returns why. Returns 0 if the lock is
   still held after timeout_ms. */
int cman_lock_wait(cman_lock_t lock, int timeout_ms);

/* Returns a descriptor that is readable when cman_lock_wait() may have news.
   A daemon that hangs sends nothing, so also call that every 100 ms. */
int cman_lock_get_fd(cman_lock_t lock);

/* Releases and frees a lock, whether it is held or lost. The work under it
   must have ended. */
int cman_lock_release(cman_lock_t lock);

#ifdef __cplusplus
}
#endif

#endif
