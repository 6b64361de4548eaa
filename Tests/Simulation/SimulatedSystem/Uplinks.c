// SPDX-License-Identifier: Apache-2.0

// The uplinks of machines: each has a rate, and one queue for all connections. A null uplink has no limit.

#include "World.h"

#include <string.h>

/// Larger than real packets, because each arrival wakes a process. A stream has a segment for each packet in flight.
#define PACKET_SIZE (BUFFER_SIZE / SEGMENTS_MAX)

struct uplink *uplink_at(const struct address *address) {
  for (int32_t i = 0; i < WORLD->uplink_count; i++) {
    if (!memcmp(&WORLD->uplinks[i].address, address, sizeof *address)) return &WORLD->uplinks[i];
  }
  if (WORLD->uplink_count == UPLINKS_MAX) fail("more than %d uplinks", UPLINKS_MAX);
  struct uplink *uplink = &WORLD->uplinks[WORLD->uplink_count++];
  *uplink = (struct uplink){.address = *address};
  return uplink;
}

int64_t backlog_of(const struct uplink *uplink) {
  return uplink && uplink->busy_until > WORLD->now ? uplink->busy_until - WORLD->now : 0;
}

uint64_t enqueue_packet(struct uplink *uplink, uint64_t size) {
  if (!uplink) return size;
  if (uplink->rate) {
    if (size > PACKET_SIZE) size = PACKET_SIZE;
    uplink->busy_until = WORLD->now + backlog_of(uplink) + (int64_t)(size * SECOND / uplink->rate);
  }
  uplink->sent += size;
  return size;
}

static struct uplink *uplink_named(const char *text) {
  struct address address;
  if (!parse_address(text, &address)) fail("invalid address: %s", text);
  return uplink_at(&address);
}

EXPORT void simulated_set_uplink(const char *address, uint64_t rate, int64_t queue) {
  struct uplink *uplink = uplink_named(address);
  LOG("uplink of %s: %llu bytes a second, queue %lld", address, (unsigned long long)rate, (long long)queue);
  uplink->rate = rate;
  uplink->queue = queue;
}

EXPORT uint64_t simulated_sent_bytes(const char *address) { return uplink_named(address)->sent; }
