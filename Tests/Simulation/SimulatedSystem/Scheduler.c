// SPDX-License-Identifier: Apache-2.0

// Gives the turn to one thread after another, and lets time pass when all wait.

#define _GNU_SOURCE
#include "Copies.h"

#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>

// MARK: Events, in a binary heap

static bool is_before(const struct event *a, const struct event *b) {
  return a->time != b->time ? a->time < b->time : a->order < b->order;
}

static void put(struct event *event, int32_t place) {
  WORLD->events[place] = event;
  event->place = place + 1;
}

static void settle(struct event *event, int32_t place) {
  struct event **heap = WORLD->events;
  while (place > 0 && is_before(event, heap[(place - 1) / 2])) {
    put(heap[(place - 1) / 2], place);
    place = (place - 1) / 2;
  }
  while (true) {
    int32_t child = 2 * place + 1;
    if (child >= WORLD->event_count) break;
    if (child + 1 < WORLD->event_count && is_before(heap[child + 1], heap[child])) child++;
    if (!is_before(heap[child], event)) break;
    put(heap[child], place);
    place = child;
  }
  put(event, place);
}

void plan(struct event *event, int64_t time) {
  event->time = time;
  event->order = WORLD->event_order++;
  if (event->place) return settle(event, event->place - 1);
  if (WORLD->event_count == EVENTS_MAX) fail("more than %d planned events", EVENTS_MAX);
  settle(event, WORLD->event_count++);
}

void cancel(struct event *event) {
  if (!event->place) return;
  int32_t place = event->place - 1;
  event->place = 0;
  struct event *last = WORLD->events[--WORLD->event_count];
  if (last != event) settle(last, place);
}

// MARK: Turns

void make_runnable(struct thread *thread) {
  thread->state = RUNNABLE;
  if (thread->process->is_paused) return;
  thread->place = WORLD->runnable_count;
  WORLD->runnable[WORLD->runnable_count++] = thread;
}

static void take_from_runnable(struct thread *thread) {
  struct thread *last = WORLD->runnable[--WORLD->runnable_count];
  WORLD->runnable[thread->place] = last;
  last->place = thread->place;
}

static void let_events_happen(void) {
  while (WORLD->event_count && WORLD->events[0]->time <= WORLD->now) {
    struct event *event = WORLD->events[0];
    cancel(event);
    happen(event);
  }
}

static struct thread *choose(void) {
  while (true) {
    let_events_happen();
    if (WORLD->runnable_count) break;
    if (!WORLD->event_count) fail("all threads wait, and nothing will happen");
    WORLD->now = WORLD->events[0]->time;
  }
  struct thread *next = WORLD->runnable[random_below(&WORLD->order_random, WORLD->runnable_count)];
  take_from_runnable(next);
  next->state = RUNNING;
  WORLD->running = next;
  WORLD->switches++;
  record((uint64_t)next->id << 48 ^ (uint64_t)WORLD->now);
  return next;
}

static void give_turn(struct thread *thread) {
  WORLD->wakes++;
  atomic_store(&thread->turn, 1);
  kernel(SYS_futex, &thread->turn, FUTEX_WAKE, 1, NULL, NULL, 0);
}

void await_turn(struct thread *thread) {
  int error = errno;
  NOTE_PLACE(thread);
  while (!atomic_load(&thread->turn)) kernel(SYS_futex, &thread->turn, FUTEX_WAIT, 0, NULL, NULL, 0);
  atomic_store(&thread->turn, 0);
  errno = error;
}

void pass_turn(void) {
  WORLD->running = NULL;
  give_turn(choose());
}

/// Continues with the next thread, and returns when it is this thread's turn again.
static void switch_threads(struct thread *self) {
  struct thread *next = choose();
  if (next != self) {
    LOG("-> %s %d", next->process->name, next->id);
    int error = errno;
    give_turn(next);
    errno = error;
    await_turn(self);
  }
}

void yield_turn(void) {
  struct thread *self = me();
  WORLD->now += MICROSECOND;
  make_runnable(self);
  switch_threads(self);
  if (UNLIKELY(self->signals)) handle_signals();
}

void look_around(void) {
  if (!random_below(&WORLD->order_random, 16)) return yield_turn();
  WORLD->now += MICROSECOND;
  let_events_happen();
}

void offer_turn(void) {
  if (!WORLD->preemption || random_below(&WORLD->order_random, WORLD->preemption)) return;
  yield_turn();
}

// MARK: Waiting

static uint32_t bucket_of(const struct process *space, const void *key) {
  return mixed((uint64_t)(uintptr_t)key ^ (uint64_t)(uintptr_t)space << 20) % BUCKETS;
}

static void append_waiting(struct thread *thread, struct process *space, const void *key) {
  thread->space = space;
  thread->key = key;
  thread->next = NULL;
  __typeof__(WORLD->buckets[0]) *bucket = &WORLD->buckets[bucket_of(space, key)];
  thread->previous = bucket->last;
  if (bucket->last) bucket->last->next = thread;
  else bucket->first = thread;
  bucket->last = thread;
}

void unlink_waiting(struct thread *thread) {
  if (!thread->key) return;
  __typeof__(WORLD->buckets[0]) *bucket = &WORLD->buckets[bucket_of(thread->space, thread->key)];
  if (thread->previous) thread->previous->next = thread->next;
  else bucket->first = thread->next;
  if (thread->next) thread->next->previous = thread->previous;
  else bucket->last = thread->previous;
  thread->key = NULL;
  cancel(&thread->timeout);
}

enum outcome wait_for(struct process *space, const void *key, uint32_t bits, int64_t deadline, const char *reason) {
  struct thread *self = me();
  self->bits = bits;
  self->outcome = WOKEN;
  self->state = BLOCKED;
  strncpy(self->reason, reason, sizeof self->reason - 1);
  append_waiting(self, space, key);
  if (deadline != NEVER) plan(&self->timeout, deadline);
  LOG("waits: %s", reason);
  switch_threads(self);
  if (UNLIKELY(self->signals)) {
    // The handler may wait, too.
    enum outcome outcome = self->outcome;
    handle_signals();
    return outcome;
  }
  return self->outcome;
}

int wake(struct process *space, const void *key, uint32_t bits, int count) {
  struct thread *first = WORLD->buckets[bucket_of(space, key)].first;
  if (!first) return 0;
  struct thread *found[THREADS_MAX];
  int waiting = 0;
  for (struct thread *thread = first; thread; thread = thread->next) {
    if (thread->key == key && thread->space == space && thread->bits & bits) found[waiting++] = thread;
  }
  int woken = 0;
  for (; woken < count && waiting; woken++) {
    int chosen = waiting > 1 ? (int)random_below(&WORLD->order_random, waiting) : 0;
    struct thread *thread = found[chosen];
    found[chosen] = found[--waiting];
    unlink_waiting(thread);
    make_runnable(thread);
  }
  return woken;
}

int move_waiting(struct process *space, const void *key, const void *other, int count) {
  int moved = 0;
  struct thread *next;
  for (struct thread *thread = WORLD->buckets[bucket_of(space, key)].first; thread && moved < count; thread = next) {
    next = thread->next;
    if (thread->key != key || thread->space != space) continue;
    struct event timeout = thread->timeout;
    unlink_waiting(thread);
    append_waiting(thread, space, other);
    if (timeout.place) plan(&thread->timeout, timeout.time);
    moved++;
  }
  return moved;
}

void forget_thread(struct thread *thread) {
  if (thread->state == BLOCKED) unlink_waiting(thread);
  if (thread->state == RUNNABLE && !thread->process->is_paused) take_from_runnable(thread);
  cancel(&thread->timeout);
  thread->state = ENDED;
}
