// SPDX-License-Identifier: Apache-2.0

// epoll, poll and select on simulated files. A registration that is ready stays in a queue of its epoll, as in Linux.

#define _GNU_SOURCE
#include "World.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <poll.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/select.h>
#include <sys/syscall.h>
#include <unistd.h>

static int failed(int error) {
  errno = error;
  return -1;
}

uint32_t state_of(const struct object *object) {
  switch (object->kind) {
    case RANDOM_SOURCE: return EPOLLIN | EPOLLOUT;
    case EVENT_COUNTER: return EPOLLOUT | (object->count ? EPOLLIN : 0);
    case CLOCK_TIMER: return object->count ? EPOLLIN : 0;
    case EPOLL: return object->first_ready ? EPOLLIN : 0;
    case TCP: case PAIR: break;
    case FREE: return 0;
  }
  uint32_t state = object->error ? EPOLLERR : 0;
  switch (object->state) {
    case FRESH: return state | EPOLLOUT | EPOLLHUP;
    case LISTENING: return object->waiting ? EPOLLIN : 0;
    case CONNECTING: return 0;
    case BROKEN: return state | EPOLLIN | EPOLLOUT | EPOLLRDHUP | EPOLLHUP;
    case CONNECTED: break;
  }
  if (object->in.arrived > object->in.taken || object->in.is_finished) state |= EPOLLIN;
  if (object->in.is_finished) state |= EPOLLRDHUP | (object->has_sent_end ? EPOLLHUP : 0);
  if (object->has_sent_end || is_writable(object)) state |= EPOLLOUT;
  return state;
}

static uint32_t relevant(const struct registration *registration) {
  if (!(registration->events & ~(EPOLLET | EPOLLONESHOT | EPOLLEXCLUSIVE | EPOLLWAKEUP))) return 0;
  return state_of(registration->object) & registration->events;
}

static void append_ready(struct registration *registration) {
  struct object *epoll = registration->epoll;
  registration->is_ready = true;
  registration->next_ready = NULL;
  if (epoll->last_ready) epoll->last_ready->next_ready = registration;
  else epoll->first_ready = registration;
  epoll->last_ready = registration;
}

static struct registration *take_ready(struct object *epoll) {
  struct registration *first = epoll->first_ready;
  epoll->first_ready = first->next_ready;
  if (!epoll->first_ready) epoll->last_ready = NULL;
  first->is_ready = false;
  return first;
}

static void note(struct registration *registration) {
  if (registration->is_ready || !relevant(registration)) return;
  append_ready(registration);
  object_changed(registration->epoll);
}

void object_changed(struct object *object) {
  wake(NULL, object, 1, INT_MAX);
  if (object->process->polls) wake(object->process, &object->process->polls, 1, INT_MAX);
  for (struct registration *each = object->registrations; each; each = each->next_of_object) note(each);
}

// MARK: epoll

static void remove_registration(struct registration *registration) {
  struct object *epoll = registration->epoll;
  struct registration **place = &epoll->members;
  while (*place != registration) place = &(*place)->next_of_epoll;
  *place = registration->next_of_epoll;
  place = &registration->object->registrations;
  while (*place != registration) place = &(*place)->next_of_object;
  *place = registration->next_of_object;
  if (registration->is_ready) {
    struct registration *previous = NULL;
    for (place = &epoll->first_ready; *place != registration; place = &(*place)->next_ready) previous = *place;
    *place = registration->next_ready;
    if (epoll->last_ready == registration) epoll->last_ready = previous;
  }
  registration->next_ready = WORLD->free_registrations;
  WORLD->free_registrations = registration;
}

void forget_registrations(struct object *object) {
  while (object->registrations) remove_registration(object->registrations);
}

void close_epoll(struct object *epoll) {
  while (epoll->members) remove_registration(epoll->members);
}

EXPORT int epoll_create1(int flags) { return open_file(new_object(EPOLL), flags & ~EPOLL_CLOEXEC); }
EXPORT int epoll_create(int size) { return size > 0 ? epoll_create1(0) : failed(EINVAL); }

EXPORT int epoll_ctl(int poll, int operation, int file, struct epoll_event *event) {
  struct object *epoll = object_of(poll), *object = object_of(file);
  if (!epoll || epoll->kind != EPOLL) return failed(EINVAL);
  if (!object) return failed(kernel(SYS_fcntl, file, F_GETFD) < 0 ? EBADF : EPERM);
  struct registration *found = object->registrations;
  while (found && (found->epoll != epoll || found->file != file)) found = found->next_of_object;
  if (operation == EPOLL_CTL_DEL) {
    if (!found) return failed(ENOENT);
    remove_registration(found);
    return 0;
  }
  if (operation == EPOLL_CTL_ADD) {
    if (found) return failed(EEXIST);
    found = WORLD->free_registrations;
    if (found) WORLD->free_registrations = found->next_ready;
    else if (WORLD->registration_limit == REGISTRATIONS_MAX) fail("more than %d files in epolls", REGISTRATIONS_MAX);
    else found = &WORLD->registrations[WORLD->registration_limit++];
    *found = (struct registration){.object = object, .epoll = epoll, .file = file,
                                   .next_of_object = object->registrations, .next_of_epoll = epoll->members};
    object->registrations = epoll->members = found;
  } else if (!found) {
    return failed(ENOENT);
  }
  found->events = event->events | EPOLLERR | EPOLLHUP;
  found->data = event->data.u64;
  note(found);
  return 0;
}

static int collect(struct object *epoll, struct epoll_event *events, int limit) {
  int count = 0;
  struct registration *last = epoll->last_ready;
  while (epoll->first_ready && count < limit) {
    struct registration *each = take_ready(epoll);
    uint32_t state = relevant(each);
    if (state) {
      events[count].events = state;
      events[count++].data.u64 = each->data;
      if (each->events & EPOLLONESHOT) each->events &= EPOLLET | EPOLLONESHOT;
      else if (!(each->events & EPOLLET)) append_ready(each);
    }
    if (each == last) break;
  }
  return count;
}

static int wait_epoll(int poll, struct epoll_event *events, int limit, int64_t deadline) {
  struct object *epoll = object_of(poll);
  if (!epoll || epoll->kind != EPOLL || limit <= 0) return failed(EINVAL);
  if (deadline <= WORLD->now) look_around();
  while (true) {
    int count = collect(epoll, events, limit);
    if (count || deadline <= WORLD->now) return count;
    if (wait_for(NULL, epoll, 1, deadline, "epoll_wait") == INTERRUPTED) return failed(EINTR);
  }
}

static int64_t deadline_after(int milliseconds) {
  return milliseconds < 0 ? NEVER : world_time_after(milliseconds * MILLISECOND);
}

EXPORT int epoll_wait(int poll, struct epoll_event *events, int limit, int timeout) {
  return wait_epoll(poll, events, limit, deadline_after(timeout));
}
EXPORT int epoll_pwait(int poll, struct epoll_event *events, int limit, int timeout, const sigset_t *mask) {
  (void)mask;
  return wait_epoll(poll, events, limit, deadline_after(timeout));
}

// MARK: poll and select

static int look(struct pollfd *files, nfds_t count) {
  int ready = 0;
  for (nfds_t i = 0; i < count; i++) {
    files[i].revents = 0;
    if (files[i].fd < 0) continue;
    struct object *object = object_of(files[i].fd);
    if (object) {
      files[i].revents = (short)(state_of(object) & ((uint32_t)files[i].events | EPOLLERR | EPOLLHUP));
    } else {
      struct pollfd one = files[i];
      struct timespec none = {0, 0};
      if (kernel(SYS_ppoll, &one, 1, &none, NULL, 0) > 0) files[i].revents = one.revents;
    }
    if (files[i].revents) ready++;
  }
  return ready;
}

static int wait_poll(struct pollfd *files, nfds_t count, int64_t deadline) {
  struct process *process = me()->process;
  if (deadline <= WORLD->now) look_around();
  while (true) {
    int ready = look(files, count);
    if (ready || deadline <= WORLD->now) return ready;
    process->polls++;
    enum outcome outcome = wait_for(process, &process->polls, 1, deadline, "poll");
    process->polls--;
    if (outcome == INTERRUPTED) return failed(EINTR);
  }
}

EXPORT int poll(struct pollfd *files, nfds_t count, int timeout) {
  if (!is_inside) return ORIGINAL(poll)(files, count, timeout);
  return wait_poll(files, count, deadline_after(timeout));
}
EXPORT int __poll_chk(struct pollfd *files, nfds_t count, int timeout, size_t size) {
  (void)size;
  return poll(files, count, timeout);
}
EXPORT int ppoll(struct pollfd *files, nfds_t count, const struct timespec *timeout, const sigset_t *mask) {
  (void)mask;
  return wait_poll(files, count, timeout ? world_time_after(nanoseconds(timeout)) : NEVER);
}

EXPORT int select(int limit, fd_set *reads, fd_set *writes, fd_set *errors, struct timeval *timeout) {
  struct pollfd files[FD_SETSIZE];
  nfds_t count = 0;
  for (int file = 0; file < limit; file++) {
    short events = 0;
    if (reads && FD_ISSET(file, reads)) events |= POLLIN;
    if (writes && FD_ISSET(file, writes)) events |= POLLOUT;
    if (errors && FD_ISSET(file, errors)) events |= POLLPRI;
    if (events) files[count++] = (struct pollfd){file, events, 0};
  }
  int64_t time = timeout ? timeout->tv_sec * SECOND + timeout->tv_usec * MICROSECOND : 0;
  if (wait_poll(files, count, timeout ? world_time_after(time) : NEVER) < 0) return -1;
  if (reads) FD_ZERO(reads);
  if (writes) FD_ZERO(writes);
  if (errors) FD_ZERO(errors);
  int ready = 0;
  for (nfds_t i = 0; i < count; i++) {
    short wanted = files[i].events, seen = files[i].revents;
    if (wanted & POLLIN && seen & (POLLIN | POLLHUP | POLLERR)) FD_SET(files[i].fd, reads), ready++;
    if (wanted & POLLOUT && seen & (POLLOUT | POLLERR)) FD_SET(files[i].fd, writes), ready++;
    if (wanted & POLLPRI && seen & POLLPRI) FD_SET(files[i].fd, errors), ready++;
  }
  return ready;
}
