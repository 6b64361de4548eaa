// SPDX-License-Identifier: Apache-2.0

// Threads begin and end. Each is a thread of the kernel, which runs only when it is its turn.
//
// A thread keeps its turn until it is really gone, after the destructors of its keys. Then its process's reaper, which
// is no thread of the world, passes the turn on. So the C library reuses stacks in the same order in each run.

#define _GNU_SOURCE
#include "World.h"

#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

static pthread_key_t last_key;
static _Atomic uint32_t dying_count;
static struct thread *dying[THREADS_MAX];

struct thread *new_thread(struct process *process) {
  int32_t place = 0;
  while (place < WORLD->thread_limit && WORLD->threads[place].state != UNUSED) place++;
  if (place == THREADS_MAX) fail("more than %d threads", THREADS_MAX);
  if (place == WORLD->thread_limit) WORLD->thread_limit++;
  struct thread *thread = &WORLD->threads[place];
  memset(thread, 0, sizeof *thread);
  thread->process = process;
  thread->id = ++WORLD->last_id;
  process->thread_count++;
  return thread;
}

/// Runs on the reaper when a thread that had the turn is gone.
static void end_thread(struct thread *thread) {
  LOG("thread %d ends", thread->id);
  thread->state = ENDED;
  thread->process->thread_count--;
  if (thread->is_detached) thread->state = UNUSED;
  else wake(thread->process, thread, 1, INT_MAX);
  pass_turn();
}

static void *reap(void *unused) {
  (void)unused;
  this_process->reaper_id = (int32_t)kernel(SYS_gettid);
  for (uint32_t done = 0;; done++) {
    while (atomic_load(&dying_count) == done) kernel(SYS_futex, &dying_count, FUTEX_WAIT_PRIVATE, done, NULL, NULL, 0);
    struct thread *thread = dying[done % THREADS_MAX];
    ORIGINAL(pthread_join)(thread->handle, &thread->result);
    end_thread(thread);
  }
  return NULL;
}

/// The C library repeats the destructors while keys get new values, but only a few times. The last time, the thread
/// has nothing else to do.
static void note_end(void *round) {
  if ((intptr_t)round < PTHREAD_DESTRUCTOR_ITERATIONS) {
    pthread_setspecific(last_key, (void *)((intptr_t)round + 1));
    return;
  }
  dying[atomic_load(&dying_count) % THREADS_MAX] = this_thread;
  atomic_fetch_add(&dying_count, 1);
  kernel(SYS_futex, &dying_count, FUTEX_WAKE_PRIVATE, 1, NULL, NULL, 0);
}

void start_threads(void) {
  pthread_key_create(&last_key, note_end);
  pthread_t reaper;
  sigset_t all, before;
  sigfillset(&all);
  sigdelset(&all, SIGPROF);
  ORIGINAL(pthread_sigmask)(SIG_SETMASK, &all, &before);
  ORIGINAL(pthread_create)(&reaper, NULL, reap, NULL);
  ORIGINAL(pthread_sigmask)(SIG_SETMASK, &before, NULL);
}

struct beginning {
  struct thread *thread;
  void *(*function)(void *);
  void *argument;
};

static void *begin(void *argument) {
  struct beginning beginning = *(struct beginning *)argument;
  this_thread = beginning.thread;
  this_thread->kernel_id = (int32_t)kernel(SYS_gettid);
  await_turn(this_thread);
  free(argument);
  pthread_setspecific(last_key, (void *)1);
  return beginning.function(beginning.argument);
}

EXPORT int pthread_create(pthread_t *handle, const pthread_attr_t *attributes, void *(*function)(void *),
                          void *argument) {
  struct thread *self = me(), *thread = new_thread(self->process);
  thread->blocked = self->blocked;
  pthread_attr_t joinable;
  if (attributes) {
    int state;
    pthread_attr_getdetachstate(attributes, &state);
    thread->is_detached = state == PTHREAD_CREATE_DETACHED;
    joinable = *attributes;
    pthread_attr_setdetachstate(&joinable, PTHREAD_CREATE_JOINABLE);
  }
  struct beginning *beginning = malloc(sizeof *beginning);
  *beginning = (struct beginning){thread, function, argument};
  int error = ORIGINAL(pthread_create)(&thread->handle, attributes ? &joinable : NULL, begin, beginning);
  if (error) {
    free(beginning);
    thread->state = UNUSED;
    thread->process->thread_count--;
    return error;
  }
  *handle = thread->handle;
  LOG("creates thread %d", thread->id);
  make_runnable(thread);
  offer_turn();
  return 0;
}

static struct thread *thread_of(pthread_t handle) {
  for (int32_t i = 0; i < WORLD->thread_limit; i++) {
    struct thread *thread = &WORLD->threads[i];
    if (thread->state != UNUSED && thread->process == this_process && thread->handle == handle) return thread;
  }
  return NULL;
}

static int join(pthread_t handle, void **result, int64_t deadline) {
  struct thread *thread = thread_of(handle);
  if (!thread) return ESRCH;
  if (thread->is_detached) return EINVAL;
  while (thread->state != ENDED) {
    if (wait_for(this_process, thread, 1, deadline, "pthread_join") == TIMED_OUT) return ETIMEDOUT;
  }
  if (result) *result = thread->result;
  thread->state = UNUSED;
  return 0;
}

EXPORT int pthread_join(pthread_t handle, void **result) { return join(handle, result, NEVER); }

EXPORT int pthread_tryjoin_np(pthread_t handle, void **result) {
  struct thread *thread = thread_of(handle);
  return thread && thread->state != ENDED ? EBUSY : join(handle, result, NEVER);
}

EXPORT int pthread_timedjoin_np(pthread_t handle, void **result, const struct timespec *deadline) {
  return join(handle, result, world_time(CLOCK_REALTIME, nanoseconds(deadline)));
}

EXPORT int pthread_detach(pthread_t handle) {
  struct thread *thread = thread_of(handle);
  if (!thread) return ESRCH;
  if (thread->state == ENDED) thread->state = UNUSED;
  thread->is_detached = true;
  return 0;
}

EXPORT int pthread_setname_np(pthread_t handle, const char *name) {
  struct thread *thread = thread_of(handle);
  if (!thread) return ESRCH;
  if (strlen(name) >= sizeof thread->name) return ERANGE;
  strcpy(thread->name, name);
  return 0;
}

EXPORT int pthread_getname_np(pthread_t handle, char *name, size_t size) {
  struct thread *thread = thread_of(handle);
  if (!thread) return ESRCH;
  if (size <= strlen(thread->name)) return ERANGE;
  strcpy(name, thread->name);
  return 0;
}

EXPORT pid_t getpid(void) { return this_process ? this_process->id : (pid_t)kernel(SYS_getpid); }
EXPORT pid_t getppid(void) { return this_process ? 1 : (pid_t)kernel(SYS_getppid); }
EXPORT pid_t gettid(void) { return this_thread ? this_thread->id : (pid_t)kernel(SYS_gettid); }
EXPORT int sched_yield(void) {
  yield_turn();
  return 0;
}
