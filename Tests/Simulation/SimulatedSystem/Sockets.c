// SPDX-License-Identifier: Apache-2.0

// The C library's functions for sockets and pipes. There is TCP, and unnamed pairs of local sockets.

#define _GNU_SOURCE
#include "World.h"

#include <arpa/inet.h>
#include <errno.h>
#include <fcntl.h>
#include <ifaddrs.h>
#include <netdb.h>
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <stdlib.h>
#include <string.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static long failed(int error) {
  errno = error;
  return -1;
}

static struct object *socket_of(int file) {
  struct object *object = object_of(file);
  if (object && (object->kind == TCP || object->kind == PAIR)) return object;
  errno = object ? ENOTSOCK : EBADF;
  return NULL;
}

#define SOCKET(name, file)                    \
  struct object *name = socket_of(file);      \
  if (!name) return -1

// MARK: Addresses

static bool read_address(const struct sockaddr *from, socklen_t size, struct address *address, uint16_t *port) {
  if (from->sa_family == AF_INET && size >= sizeof(struct sockaddr_in)) {
    const struct sockaddr_in *in = (const struct sockaddr_in *)from;
    memset(address, 0, sizeof *address);
    address->bytes[10] = address->bytes[11] = 0xff;
    memcpy(address->bytes + 12, &in->sin_addr, 4);
    *port = ntohs(in->sin_port);
    return true;
  }
  if (from->sa_family != AF_INET6 || size < sizeof(struct sockaddr_in6)) return false;
  const struct sockaddr_in6 *in6 = (const struct sockaddr_in6 *)from;
  memcpy(address->bytes, &in6->sin6_addr, 16);
  *port = ntohs(in6->sin6_port);
  return true;
}

static void write_address(const struct object *socket, const struct address *address, uint16_t port,
                          struct sockaddr *to, socklen_t *size) {
  struct sockaddr_storage full;
  memset(&full, 0, sizeof full);
  socklen_t length;
  if (socket->kind == PAIR) {
    full.ss_family = AF_UNIX;
    length = sizeof(sa_family_t);
  } else if (socket->is_ipv6) {
    struct sockaddr_in6 *in6 = (struct sockaddr_in6 *)&full;
    in6->sin6_family = AF_INET6;
    in6->sin6_port = htons(port);
    memcpy(&in6->sin6_addr, address->bytes, 16);
    length = sizeof *in6;
  } else {
    struct sockaddr_in *in = (struct sockaddr_in *)&full;
    in->sin_family = AF_INET;
    in->sin_port = htons(port);
    memcpy(&in->sin_addr, address->bytes + 12, 4);
    length = sizeof *in;
  }
  if (!to || !size) return;
  memcpy(to, &full, *size < length ? *size : length);
  *size = length;
}

static bool is_ipv4(const struct address *address) {
  static const uint8_t prefix[12] = {[10] = 0xff, [11] = 0xff};
  return !memcmp(address->bytes, prefix, sizeof prefix);
}

static bool is_unset(const struct address *address) {
  static const uint8_t zero[16];
  return !memcmp(address->bytes + (is_ipv4(address) ? 12 : 0), zero, is_ipv4(address) ? 4 : 16);
}

/// Whether a process may listen on the address. All of 127.x belongs to each machine.
static bool is_own(const struct address *address) {
  if (is_unset(address) || (is_ipv4(address) && address->bytes[12] == 127)) return true;
  for (int32_t i = 0; i < this_process->address_count; i++) {
    if (!memcmp(&this_process->addresses[i], address, sizeof *address)) return true;
  }
  return false;
}

static bool is_port_used(const struct object *socket, uint16_t port) {
  for (int32_t i = 1; i <= WORLD->object_limit; i++) {
    const struct object *other = &WORLD->objects[i];
    if (other == socket || other->kind != TCP || !other->is_bound || other->local_port != port) continue;
    if (other->state != LISTENING && socket->is_reused) continue;
    if (!memcmp(&other->local, &socket->local, sizeof other->local)) return true;
    if (other->process == socket->process && (is_unset(&other->local) || is_unset(&socket->local))) return true;
  }
  return false;
}

static uint16_t free_port(const struct object *socket) {
  for (int i = 0; i < 28000; i++) {
    uint16_t port = 32768 + WORLD->next_port++ % 28000;
    if (!is_port_used(socket, port)) return port;
  }
  fail("all ports are used");
}

// MARK: Making sockets

EXPORT int socket(int family, int type, int protocol) {
  if (!is_inside) return (int)kernel(SYS_socket, family, type, protocol);
  if ((family != AF_INET && family != AF_INET6) || (type & 0xf) != SOCK_STREAM) {
    LOG("socket %d, type %d is not simulated", family, type);
    return (int)failed(EAFNOSUPPORT);
  }
  struct object *object = new_object(TCP);
  object->is_ipv6 = family == AF_INET6;
  if (!object->is_ipv6) object->local.bytes[10] = object->local.bytes[11] = 0xff;
  object->keep_idle = 7200;
  object->keep_interval = 75;
  object->keep_count = 9;
  return open_file(object, type & SOCK_NONBLOCK ? O_NONBLOCK : 0);
}

static int connect_pair(int files[2], int flags) {
  struct object *ends[2] = {new_object(PAIR), new_object(PAIR)};
  for (int i = 0; i < 2; i++) {
    ends[i]->state = CONNECTED;
    ends[i]->peer = ends[1 - i];
    files[i] = open_file(ends[i], flags);
  }
  return 0;
}

EXPORT int socketpair(int family, int type, int protocol, int files[2]) {
  if (!is_inside) return (int)kernel(SYS_socketpair, family, type, protocol, files);
  if (family != AF_UNIX || (type & 0xf) != SOCK_STREAM) return (int)failed(EOPNOTSUPP);
  return connect_pair(files, type & SOCK_NONBLOCK ? O_NONBLOCK : 0);
}

EXPORT int pipe2(int files[2], int flags) {
  if (!is_inside) return (int)kernel(SYS_pipe2, files, flags);
  connect_pair(files, flags);
  shutdown(files[0], SHUT_WR);
  return 0;
}
EXPORT int pipe(int files[2]) { return pipe2(files, 0); }

EXPORT int bind(int file, const struct sockaddr *address, socklen_t size) {
  SOCKET(socket, file);
  struct address local;
  uint16_t port;
  if (!read_address(address, size, &local, &port)) return (int)failed(EAFNOSUPPORT);
  if (!is_own(&local)) return (int)failed(EADDRNOTAVAIL);
  socket->local = local;
  if (!port) port = free_port(socket);
  else if (is_port_used(socket, port)) return (int)failed(EADDRINUSE);
  socket->local_port = port;
  socket->is_bound = true;
  return 0;
}

EXPORT int listen(int file, int backlog) {
  SOCKET(socket, file);
  if (!socket->is_bound) socket->local_port = free_port(socket);
  socket->is_bound = true;
  socket->backlog = backlog;
  socket->state = LISTENING;
  LOG("listens on port %d", socket->local_port);
  return 0;
}

EXPORT int accept4(int file, struct sockaddr *address, socklen_t *size, int flags) {
  SOCKET(listener, file);
  if (listener->state != LISTENING) return (int)failed(EINVAL);
  while (!listener->waiting) {
    if (listener->is_nonblocking) return (int)failed(EAGAIN);
    wait_for(NULL, listener, 1, NEVER, "accept");
  }
  struct object *accepted = listener->waiting;
  listener->waiting = accepted->next;
  listener->waiting_count--;
  accepted->next = NULL;
  accepted->keep_idle = listener->keep_idle;
  accepted->keep_interval = listener->keep_interval;
  accepted->keep_count = listener->keep_count;
  accepted->is_kept_alive = listener->is_kept_alive;
  write_address(accepted, &accepted->remote, accepted->remote_port, address, size);
  return open_file(accepted, flags & SOCK_NONBLOCK ? O_NONBLOCK : 0);
}
EXPORT int accept(int file, struct sockaddr *address, socklen_t *size) { return accept4(file, address, size, 0); }

static void choose_source(struct object *socket) {
  if (!is_unset(&socket->local)) return;
  bool needs_ipv4 = is_ipv4(&socket->remote);
  for (int32_t i = 0; i < this_process->address_count; i++) {
    if (is_ipv4(&this_process->addresses[i]) != needs_ipv4) continue;
    socket->local = this_process->addresses[i];
    return;
  }
  socket->local = socket->remote;
}

EXPORT int connect(int file, const struct sockaddr *address, socklen_t size) {
  SOCKET(socket, file);
  if (socket->kind != TCP) return (int)failed(EISCONN);
  if (socket->state == CONNECTING) return (int)failed(EALREADY);
  if (socket->state == CONNECTED) return (int)failed(EISCONN);
  if (!read_address(address, size, &socket->remote, &socket->remote_port)) return (int)failed(EAFNOSUPPORT);
  choose_source(socket);
  if (!socket->is_bound) socket->local_port = free_port(socket);
  socket->is_bound = true;
  start_connecting(socket);
  LOG("connects to port %d", socket->remote_port);
  if (socket->is_nonblocking) return (int)failed(EINPROGRESS);
  while (socket->state == CONNECTING) wait_for(NULL, socket, 1, NEVER, "connect");
  int error = socket->error;
  socket->error = 0;
  return error ? (int)failed(error) : 0;
}

EXPORT int shutdown(int file, int how) {
  SOCKET(socket, file);
  if (socket->state == LISTENING) return 0;
  if (socket->state != CONNECTED) return (int)failed(ENOTCONN);
  if (how != SHUT_WR) socket->in.is_finished = true;
  if (how != SHUT_RD && !socket->has_sent_end) {
    socket->has_sent_end = true;
    if (socket->peer) send_flags(socket->peer, FINISHES, 0);
  }
  object_changed(socket);
  return 0;
}

// MARK: Bytes

static int take_error(struct object *socket) {
  int error = socket->error;
  socket->error = 0;
  return error;
}

long receive(struct object *socket, const struct iovec *parts, int count, int flags) {
  while (true) {
    if (socket->state == FRESH || socket->state == LISTENING || socket->state == CONNECTING) return failed(ENOTCONN);
    if (socket->in.arrived > socket->in.taken) return take_bytes(socket, parts, count, flags & MSG_PEEK);
    if (socket->error) return failed(take_error(socket));
    if (socket->in.is_finished) return 0;
    if (socket->is_nonblocking || flags & MSG_DONTWAIT) return failed(EAGAIN);
    wait_for(NULL, socket, 1, NEVER, "read of a socket");
  }
}

long transmit(struct object *socket, const struct iovec *parts, int count, int flags) {
  while (true) {
    if (socket->state == CONNECTING || socket->state == FRESH) return failed(ENOTCONN);
    if (socket->error) return failed(take_error(socket));
    if (socket->state != CONNECTED || socket->has_sent_end) break;
    long size = store_bytes(socket, parts, count);
    if (size < 0 && errno == EPIPE) break;
    if (size >= 0 || errno != EAGAIN || socket->is_nonblocking || flags & MSG_DONTWAIT) {
      if (size > 0) offer_turn();
      return size;
    }
    wait_for(NULL, socket, 1, NEVER, "write to a socket");
  }
  if (!(flags & MSG_NOSIGNAL)) raise(SIGPIPE);
  return failed(EPIPE);
}

EXPORT ssize_t recvmsg(int file, struct msghdr *message, int flags) {
  SOCKET(socket, file);
  message->msg_controllen = 0;
  message->msg_flags = 0;
  message->msg_namelen = 0;
  return receive(socket, message->msg_iov, (int)message->msg_iovlen, flags);
}
EXPORT ssize_t recvfrom(int file, void *bytes, size_t count, int flags, struct sockaddr *address, socklen_t *size) {
  SOCKET(socket, file);
  if (address) write_address(socket, &socket->remote, socket->remote_port, address, size);
  return receive(socket, &(struct iovec){bytes, count}, 1, flags);
}
EXPORT ssize_t recv(int file, void *bytes, size_t count, int flags) {
  return recvfrom(file, bytes, count, flags, NULL, NULL);
}
EXPORT ssize_t sendmsg(int file, const struct msghdr *message, int flags) {
  SOCKET(socket, file);
  return transmit(socket, message->msg_iov, (int)message->msg_iovlen, flags);
}
EXPORT ssize_t sendto(int file, const void *bytes, size_t count, int flags, const struct sockaddr *address,
                      socklen_t size) {
  (void)address, (void)size;
  SOCKET(socket, file);
  return transmit(socket, &(struct iovec){(void *)bytes, count}, 1, flags);
}
EXPORT ssize_t send(int file, const void *bytes, size_t count, int flags) {
  return sendto(file, bytes, count, flags, NULL, 0);
}

// MARK: Options

/// The beginning of the kernel's `struct tcp_info`.
struct information {
  uint8_t state, congestion, retransmits, probes, backoff, options, scale, limited;
  uint32_t sizes[4];
  uint32_t unacknowledged;
  uint32_t others[19];
  uint64_t rates[2];
  uint64_t acknowledged;
};

static struct information information_of(const struct object *socket) {
  struct information information = {.state = socket->state == CONNECTED ? 1 : 7};
  const struct object *peer = socket->peer;
  if (!peer) return information;
  information.acknowledged = peer->in.arrived + 1;
  information.unacknowledged = (uint32_t)((peer->in.written - peer->in.arrived + 1447) / 1448);
  if (!information.unacknowledged && !is_writable(socket)) information.backoff = 1;
  return information;
}

EXPORT int getsockopt(int file, int level, int name, void *value, socklen_t *size) {
  SOCKET(socket, file);
  struct information information;
  int number = 0;
  const void *result = &number;
  socklen_t length = sizeof number;
  if (level == SOL_SOCKET) {
    switch (name) {
      case SO_ERROR: number = take_error(socket); break;
      case SO_TYPE: number = SOCK_STREAM; break;
      case SO_DOMAIN: number = socket->kind == PAIR ? AF_UNIX : socket->is_ipv6 ? AF_INET6 : AF_INET; break;
      case SO_ACCEPTCONN: number = socket->state == LISTENING; break;
      case SO_KEEPALIVE: number = socket->is_kept_alive; break;
      case SO_REUSEADDR: number = socket->is_reused; break;
      case SO_SNDBUF: case SO_RCVBUF: number = BUFFER_SIZE; break;
      default: LOG("getsockopt %d, %d is not simulated", level, name);
    }
  } else if (level == IPPROTO_TCP && name == TCP_INFO) {
    information = information_of(socket);
    result = &information;
    length = sizeof information;
  } else if (level == IPPROTO_TCP && name == TCP_USER_TIMEOUT) {
    number = socket->user_timeout;
  }
  if (*size > length) *size = length;
  memcpy(value, result, *size);
  return 0;
}

EXPORT int setsockopt(int file, int level, int name, const void *value, socklen_t size) {
  SOCKET(socket, file);
  int number = 0;
  memcpy(&number, value, size < sizeof number ? size : sizeof number);
  if (level == SOL_SOCKET && name == SO_KEEPALIVE) socket->is_kept_alive = number;
  if (level == SOL_SOCKET && name == SO_REUSEADDR) socket->is_reused = number;
  if (level != IPPROTO_TCP) return 0;
  if (name == TCP_KEEPIDLE) socket->keep_idle = number;
  if (name == TCP_KEEPINTVL) socket->keep_interval = number;
  if (name == TCP_KEEPCNT) socket->keep_count = number;
  if (name == TCP_USER_TIMEOUT) socket->user_timeout = number;
  return 0;
}

EXPORT int getsockname(int file, struct sockaddr *address, socklen_t *size) {
  SOCKET(socket, file);
  write_address(socket, &socket->local, socket->local_port, address, size);
  return 0;
}

EXPORT int getpeername(int file, struct sockaddr *address, socklen_t *size) {
  SOCKET(socket, file);
  if (socket->state != CONNECTED) return (int)failed(ENOTCONN);
  write_address(socket, &socket->remote, socket->remote_port, address, size);
  return 0;
}

// MARK: Names

/// There are no name servers. `localhost` and numeric addresses work.
EXPORT int getaddrinfo(const char *restrict host, const char *restrict service, const struct addrinfo *restrict hints,
                       struct addrinfo **restrict result) {
  if (!is_inside) return ORIGINAL(getaddrinfo)(host, service, hints, result);
  struct addrinfo changed = {0};
  if (hints) changed = *hints;
  changed.ai_flags = (changed.ai_flags | AI_NUMERICHOST) & ~AI_ADDRCONFIG;
  if (host && !strcmp(host, "localhost")) host = changed.ai_family == AF_INET6 ? "::1" : "127.0.0.1";
  return ORIGINAL(getaddrinfo)(host, service, &changed, result);
}

EXPORT int gethostname(char *name, size_t size) {
  if (!size) return (int)failed(EINVAL);
  strncpy(name, "simulated", size - 1);
  name[size - 1] = 0;
  return 0;
}

/// Memory of one interface. It begins with the entry, so that `freeifaddrs` can free it.
struct interface {
  struct ifaddrs entry;
  struct sockaddr_storage address;
};

EXPORT void freeifaddrs(struct ifaddrs *first) {
  while (first) {
    struct ifaddrs *next = first->ifa_next;
    free(first);
    first = next;
  }
}

EXPORT int getifaddrs(struct ifaddrs **result) {
  *result = NULL;
  struct process *process = me()->process;
  for (int32_t i = process->address_count - 1; i >= 0; i--) {
    struct interface *interface = calloc(1, sizeof *interface);
    if (!interface) return (int)failed(ENOMEM);
    const struct object socket = {.kind = TCP, .is_ipv6 = !is_ipv4(&process->addresses[i])};
    socklen_t size = sizeof interface->address;
    write_address(&socket, &process->addresses[i], 0, (struct sockaddr *)&interface->address, &size);
    interface->entry = (struct ifaddrs){.ifa_next = *result, .ifa_name = "eth0", .ifa_flags = 1,
                                        .ifa_addr = (struct sockaddr *)&interface->address};
    *result = &interface->entry;
  }
  return 0;
}
