// SPDX-License-Identifier: Apache-2.0

// The network: connections, the bytes on their way, and links that are cut, slow or healed.
//
// A sender stores bytes directly in the receiver's buffer. An event makes them visible when they arrive.

#define _GNU_SOURCE
#include "World.h"

#include <arpa/inet.h>
#include <errno.h>
#include <string.h>
#include <sys/uio.h>

/// As in Linux: a connection attempt is repeated after 1, 2, 4 … seconds, six times; data for about 15 minutes.
#define CONNECT_PATIENCE (127 * SECOND)
#define DATA_PATIENCE (924 * SECOND)
#define FIRST_RETRY (200 * MILLISECOND)
#define LONGEST_RETRY (120 * SECOND)
#define DEFAULT_DELAY (100 * MICROSECOND)
#define DEFAULT_VARIANCE (100 * MICROSECOND)

static long failed(int error) {
  errno = error;
  return -1;
}

// MARK: Links

bool parse_address(const char *text, struct address *address) {
  memset(address, 0, sizeof *address);
  address->bytes[10] = address->bytes[11] = 0xff;
  return inet_pton(AF_INET, text, address->bytes + 12) == 1 || inet_pton(AF_INET6, text, address->bytes) == 1;
}

struct link *link_between(const struct address *from, const struct address *to) {
  for (int32_t i = 0; i < WORLD->link_count; i++) {
    struct link *link = &WORLD->links[i];
    if (!memcmp(&link->from, from, sizeof *from) && !memcmp(&link->to, to, sizeof *to)) return link;
  }
  if (WORLD->link_count == LINKS_MAX) fail("more than %d links", LINKS_MAX);
  struct link *link = &WORLD->links[WORLD->link_count++];
  *link = (struct link){.from = *from, .to = *to, .delay = DEFAULT_DELAY, .variance = DEFAULT_VARIANCE};
  return link;
}

static int64_t time_on(const struct link *link) {
  int64_t variance = link->variance > 0 ? (int64_t)random_below(&WORLD->network_random, link->variance) : 0;
  return link->delay + variance;
}

static bool is_cut_off(const struct object *object) { return object->outgoing->is_cut || object->incoming->is_cut; }

/// Plans when the kernel gives up a connection whose other end does not answer.
static void grow_impatient(struct object *object) {
  if (object->state != CONNECTED || !object->outgoing) return;
  int64_t patience = NEVER;
  if (object->peer && object->peer->in.written > object->peer->in.arrived) {
    patience = object->user_timeout ? object->user_timeout * MILLISECOND : DATA_PATIENCE;
  } else if (object->is_kept_alive) {
    patience = (object->keep_idle + (int64_t)object->keep_interval * object->keep_count) * SECOND;
  }
  if (patience == NEVER) return;
  if (!object->patience.place || object->patience.time > WORLD->now + patience) {
    plan(&object->patience, WORLD->now + patience);
  }
}

void cut_link(struct link *link) {
  if (link->is_cut) return;
  link->is_cut = true;
  link->cut_since = WORLD->now;
  for (int32_t i = 1; i <= WORLD->object_limit; i++) {
    struct object *object = &WORLD->objects[i];
    if (object->kind == TCP && (object->outgoing == link || object->incoming == link)) grow_impatient(object);
  }
}

/// Senders try again after a time that grows with that of the interruption.
void heal_link(struct link *link) {
  if (!link->is_cut) return;
  link->is_cut = false;
  int64_t longest = WORLD->now - link->cut_since;
  if (longest < FIRST_RETRY) longest = FIRST_RETRY;
  if (longest > LONGEST_RETRY) longest = LONGEST_RETRY;
  for (int32_t i = 1; i <= WORLD->object_limit; i++) {
    struct object *object = &WORLD->objects[i];
    if (object->kind != TCP || (object->outgoing != link && object->incoming != link)) continue;
    if (object->state == CONNECTED && !is_cut_off(object)) cancel(&object->patience);
    if (object->incoming != link || !object->in.is_stalled) continue;
    object->in.is_stalled = false;
    plan(&object->in.arrival, WORLD->now + time_on(link) + (int64_t)random_below(&WORLD->network_random, longest));
  }
}

// MARK: Streams

static char *buffer_of(const struct object *object) { return WORLD->buffers[object - WORLD->objects]; }

bool is_writable(const struct object *object) {
  const struct object *peer = object->peer;
  return !peer || BUFFER_SIZE - (peer->in.written - peer->in.taken) >= BUFFER_SIZE / 4;
}

static void finish_stream(struct object *object, uint8_t flags) {
  if (flags & FINISHES) object->in.is_finished = true;
  if (flags & RESETS) break_connection(object, object->in.is_finished && !object->has_sent_end ? EPIPE : ECONNRESET);
}

void arrive(struct object *object) {
  struct stream *in = &object->in;
  if (object->incoming && object->incoming->is_cut) {
    in->is_stalled = true;
    return;
  }
  bool has_changed = false;
  while (in->count && in->segments[in->first].time <= WORLD->now) {
    struct segment *segment = &in->segments[in->first];
    in->first = (in->first + 1) % SEGMENTS_MAX;
    in->count--;
    in->arrived = segment->end;
    has_changed = true;
    finish_stream(object, segment->flags);
  }
  if (in->count) plan(&in->arrival, in->segments[in->first].time);
  if (has_changed) object_changed(object);
}

/// Plans the arrival of everything that has departed for a socket, and of the end of its stream.
static void send_segment(struct object *to, uint8_t flags, int64_t delay) {
  struct stream *in = &to->in;
  struct link *link = to->incoming;
  int64_t time = WORLD->now + delay;
  if (link) time += backlog_of(in->uplink) + time_on(link);
  if (time < in->latest) time = in->latest;
  in->latest = time;
  if (in->count == SEGMENTS_MAX) {
    struct segment *last = &in->segments[(in->first + in->count - 1) % SEGMENTS_MAX];
    last->end = in->departed;
    last->time = time;
    last->flags |= flags;
  } else {
    in->segments[(in->first + in->count++) % SEGMENTS_MAX] = (struct segment){time, in->departed, flags};
  }
  if (!link) arrive(to);
  else if (!in->arrival.place && !in->is_stalled) plan(&in->arrival, in->segments[in->first].time);
}

/// Passes written bytes to the sender's uplink: one packet, and more while the queue has room.
static void depart(struct object *to) {
  struct stream *in = &to->in;
  while (true) {
    in->departed += enqueue_packet(in->uplink, in->written - in->departed);
    if (in->departed == in->written) return send_segment(to, in->waiting_flags, 0);
    send_segment(to, 0, 0);
    int64_t excess = backlog_of(in->uplink) - in->uplink->queue;
    if (excess > 0) return plan(&in->departure, WORLD->now + excess);
  }
}

void send_flags(struct object *to, uint8_t flags, int64_t delay) {
  if (to->in.departure.place) to->in.waiting_flags |= flags;
  else send_segment(to, flags, delay);
}

long store_bytes(struct object *object, const struct iovec *parts, int count) {
  struct object *peer = object->peer;
  if (!peer) {
    // The other end has closed its socket, and answers with a reset.
    long size = 0;
    for (int i = 0; i < count; i++) size += (long)parts[i].iov_len;
    if (!object->outgoing) return failed(EPIPE);
    if (!object->in.will_finish) {
      object->in.will_finish = true;
      send_flags(object, RESETS, time_on(object->outgoing));
    }
    return size;
  }
  struct stream *in = &peer->in;
  if (in->taken == in->written) in->origin = in->written;
  uint64_t room = BUFFER_SIZE - (in->written - in->taken), size = 0;
  char *buffer = buffer_of(peer);
  for (int i = 0; i < count && room; i++) {
    const char *bytes = parts[i].iov_base;
    size_t left = parts[i].iov_len < room ? parts[i].iov_len : room;
    room -= left;
    size += left;
    while (left) {
      size_t start = (in->written - in->origin) % BUFFER_SIZE;
      size_t length = left < BUFFER_SIZE - start ? left : BUFFER_SIZE - start;
      memcpy(buffer + start, bytes, length);
      for (size_t j = 0; j + 8 <= length; j += 8) {
        uint64_t word;
        memcpy(&word, bytes + j, 8);
        WORLD->hash = (WORLD->hash ^ word) * UINT64_C(0x9e3779b97f4a7c15);
      }
      bytes += length;
      left -= length;
      in->written += length;
    }
  }
  if (!size) {
    for (int i = 0; i < count; i++) size += parts[i].iov_len;
    return size ? failed(EAGAIN) : 0;
  }
  WORLD->bytes += size;
  record(size);
  LOG("sends %llu bytes, hash %016llx", (unsigned long long)size, (unsigned long long)WORLD->hash);
  if (!in->departure.place) depart(peer);
  if (object->outgoing && is_cut_off(object)) grow_impatient(object);
  return (long)size;
}

long take_bytes(struct object *object, const struct iovec *parts, int count, bool is_peek) {
  struct stream *in = &object->in;
  uint64_t available = in->arrived - in->taken, taken = 0;
  bool was_full = object->peer && !is_writable(object->peer);
  const char *buffer = buffer_of(object);
  for (int i = 0; i < count && taken < available; i++) {
    char *bytes = parts[i].iov_base;
    size_t left = parts[i].iov_len < available - taken ? parts[i].iov_len : available - taken;
    while (left) {
      size_t start = (in->taken + taken - in->origin) % BUFFER_SIZE;
      size_t length = left < BUFFER_SIZE - start ? left : BUFFER_SIZE - start;
      memcpy(bytes, buffer + start, length);
      bytes += length;
      left -= length;
      taken += length;
    }
  }
  if (is_peek) return (long)taken;
  in->taken += taken;
  if (was_full && is_writable(object->peer)) object_changed(object->peer);
  return (long)taken;
}

// MARK: Connections

void break_connection(struct object *object, int error) {
  if (object->state == BROKEN) return;
  object->state = BROKEN;
  object->error = error;
  // Bytes on their way are lost.
  object->in.is_finished = true;
  object->in.count = 0;
  object->in.written = object->in.departed = object->in.arrived;
  cancel(&object->in.departure);
  cancel(&object->in.arrival);
  cancel(&object->patience);
  if (object->peer) object->peer->peer = NULL;
  object->peer = NULL;
  LOG("connection of %s breaks: %s", object->process->name, strerrorname_np(error));
  object_changed(object);
}

static bool has_address(const struct process *process, const struct address *address) {
  for (int32_t i = 0; i < process->address_count; i++) {
    if (!memcmp(&process->addresses[i], address, sizeof *address)) return true;
  }
  return false;
}

/// Prefers a socket that listens on the address itself to one that listens on all addresses.
static struct object *listener_at(const struct address *address, uint16_t port) {
  static const struct address any4 = {{[10] = 0xff, [11] = 0xff}}, any6;
  struct object *found = NULL;
  for (int32_t i = 1; i <= WORLD->object_limit; i++) {
    struct object *object = &WORLD->objects[i];
    if (object->kind != TCP || object->state != LISTENING || object->local_port != port) continue;
    if (!memcmp(&object->local, address, sizeof *address)) return object;
    bool is_everywhere = !memcmp(&object->local, &any4, sizeof any4) || !memcmp(&object->local, &any6, sizeof any6);
    if (is_everywhere && has_address(object->process, address)) found = object;
  }
  return found;
}

/// Null if both sockets are on one machine.
static struct uplink *uplink_between(const struct object *from, const struct object *to) {
  const struct address *machine = &from->process->addresses[0];
  return has_address(to->process, machine) ? NULL : uplink_at(machine);
}

void start_connecting(struct object *object) {
  object->state = CONNECTING;
  object->outgoing = link_between(&object->local, &object->remote);
  object->incoming = link_between(&object->remote, &object->local);
  object->connecting_since = WORLD->now;
  const struct object *listener = listener_at(&object->remote, object->remote_port);
  int64_t queued = 0;
  if (listener) queued = backlog_of(uplink_between(object, listener)) + backlog_of(uplink_between(listener, object));
  plan(&object->patience, WORLD->now + queued + time_on(object->outgoing) + time_on(object->incoming));
}

static void repeat_connecting(struct object *object) {
  int64_t passed = WORLD->now - object->connecting_since;
  if (passed >= CONNECT_PATIENCE) return break_connection(object, ETIMEDOUT);
  plan(&object->patience, WORLD->now + (passed < SECOND ? SECOND : passed + SECOND));
}

static void finish_connecting(struct object *object) {
  if (is_cut_off(object)) return repeat_connecting(object);
  struct object *listener = listener_at(&object->remote, object->remote_port);
  if (!listener) return break_connection(object, ECONNREFUSED);
  if (listener->waiting_count > listener->backlog) return repeat_connecting(object);
  struct object *accepted = new_object(TCP);
  accepted->process = listener->process;
  accepted->state = object->state = CONNECTED;
  accepted->is_ipv6 = listener->is_ipv6;
  accepted->local = object->remote;
  accepted->local_port = object->remote_port;
  accepted->remote = object->local;
  accepted->remote_port = object->local_port;
  accepted->outgoing = object->incoming;
  accepted->incoming = object->outgoing;
  accepted->in.uplink = uplink_between(object, accepted);
  object->in.uplink = uplink_between(accepted, object);
  accepted->peer = object;
  object->peer = accepted;
  struct object **place = &listener->waiting;
  while (*place) place = &(*place)->next;
  *place = accepted;
  listener->waiting_count++;
  object_changed(listener);
  object_changed(object);
}

void lose_patience(struct object *object) {
  if (object->state == CONNECTING) return finish_connecting(object);
  // The other end does not learn this. It gets a reset when it sends something.
  break_connection(object, ETIMEDOUT);
}

void close_socket(struct object *object) {
  while (object->waiting) {
    struct object *accepted = object->waiting;
    object->waiting = accepted->next;
    accepted->references = 1;
    release(accepted);
  }
  struct object *peer = object->peer;
  object->peer = NULL;
  if (!peer) return;
  peer->peer = NULL;
  if (object->in.arrived > object->in.taken) {
    send_flags(peer, RESETS, 0);
  } else {
    if (!object->has_sent_end) send_flags(peer, FINISHES, 0);
    if (object->in.written > object->in.arrived && object->outgoing) {
      peer->in.will_finish = true;
      send_flags(peer, RESETS, 2 * object->outgoing->delay);
    }
  }
  if (!object->outgoing) object_changed(peer);
}

// MARK: Events

#define OWNER(event, type, field) ((struct type *)((char *)(event) - offsetof(struct type, field)))

void happen(struct event *event) {
  switch (event->kind) {
    case TIMEOUT: {
      struct thread *thread = OWNER(event, thread, timeout);
      unlink_waiting(thread);
      thread->outcome = TIMED_OUT;
      return make_runnable(thread);
    }
    case DEPARTURE: return depart(OWNER(event, object, in.departure));
    case ARRIVAL: return arrive(OWNER(event, object, in.arrival));
    case PATIENCE: return lose_patience(OWNER(event, object, patience));
    case TIMER: {
      struct object *object = OWNER(event, object, timer);
      object->count++;
      if (object->interval) plan(&object->timer, event->time + object->interval);
      return object_changed(object);
    }
  }
}
