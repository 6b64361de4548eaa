// SPDX-License-Identifier: Apache-2.0

// Mutexes, conditions, read-write locks, semaphores, and initialization that happens once.
//
// They live in the C library's own types, in which a lock that was initialized statically is all zero, except for its
// kind. Only one thread runs at a time, so plain variables are enough.

#define _GNU_SOURCE
#include "World.h"

#include <errno.h>
#include <limits.h>
#include <semaphore.h>
#include <string.h>

// MARK: Mutexes

enum { KIND = 3 };

/// `__nusers` counts the waiting threads.
static int lock(pthread_mutex_t *mutex, int64_t deadline, const char *reason) {
  struct thread *self = me();
  while (UNLIKELY(mutex->__data.__lock)) {
    if (mutex->__data.__owner == self->id) {
      int kind = mutex->__data.__kind & KIND;
      if (kind == PTHREAD_MUTEX_RECURSIVE_NP) {
        mutex->__data.__count++;
        return 0;
      }
      if (kind == PTHREAD_MUTEX_ERRORCHECK_NP) return EDEADLK;
    }
    mutex->__data.__nusers++;
    enum outcome outcome = wait_for(self->process, mutex, 1, deadline, reason);
    mutex->__data.__nusers--;
    if (outcome == TIMED_OUT) return ETIMEDOUT;
  }
  mutex->__data.__lock = 1;
  mutex->__data.__owner = self->id;
  return 0;
}

/// Returns whether the mutex is free now.
static bool unlock(pthread_mutex_t *mutex) {
  if (mutex->__data.__count) {
    mutex->__data.__count--;
    return false;
  }
  mutex->__data.__lock = 0;
  mutex->__data.__owner = 0;
  if (UNLIKELY(mutex->__data.__nusers)) wake(this_process, mutex, 1, 1);
  return true;
}

EXPORT int pthread_mutex_lock(pthread_mutex_t *mutex) { return lock(mutex, NEVER, "pthread_mutex_lock"); }

EXPORT int pthread_mutex_timedlock(pthread_mutex_t *mutex, const struct timespec *deadline) {
  return lock(mutex, world_time(CLOCK_REALTIME, nanoseconds(deadline)), "pthread_mutex_timedlock");
}

EXPORT int pthread_mutex_clocklock(pthread_mutex_t *mutex, clockid_t clock, const struct timespec *deadline) {
  return lock(mutex, world_time(clock, nanoseconds(deadline)), "pthread_mutex_clocklock");
}

EXPORT int pthread_mutex_trylock(pthread_mutex_t *mutex) {
  if (mutex->__data.__lock
      && (mutex->__data.__owner != me()->id || (mutex->__data.__kind & KIND) != PTHREAD_MUTEX_RECURSIVE_NP)) {
    return EBUSY;
  }
  return lock(mutex, NEVER, "pthread_mutex_trylock");
}

EXPORT int pthread_mutex_unlock(pthread_mutex_t *mutex) {
  if (unlock(mutex)) offer_turn();
  return 0;
}

EXPORT int pthread_mutex_destroy(pthread_mutex_t *mutex) { return mutex->__data.__lock ? EBUSY : 0; }

// MARK: Conditions

/// Our view of `pthread_cond_t`.
struct condition {
  clockid_t clock;
};

EXPORT int pthread_cond_init(pthread_cond_t *condition, const pthread_condattr_t *attributes) {
  memset(condition, 0, sizeof *condition);
  if (attributes) pthread_condattr_getclock(attributes, &((struct condition *)condition)->clock);
  return 0;
}

EXPORT int pthread_cond_destroy(pthread_cond_t *condition) {
  (void)condition;
  return 0;
}

static int wait_condition(pthread_cond_t *condition, pthread_mutex_t *mutex, int64_t deadline) {
  struct thread *self = me();
  unsigned depth = mutex->__data.__count;
  mutex->__data.__count = 0;
  unlock(mutex);
  enum outcome outcome = wait_for(self->process, condition, 1, deadline, "pthread_cond_wait");
  lock(mutex, NEVER, "pthread_cond_wait, lock");
  mutex->__data.__count = depth;
  return outcome == TIMED_OUT ? ETIMEDOUT : 0;
}

EXPORT int pthread_cond_wait(pthread_cond_t *condition, pthread_mutex_t *mutex) {
  return wait_condition(condition, mutex, NEVER);
}

EXPORT int pthread_cond_timedwait(pthread_cond_t *condition, pthread_mutex_t *mutex, const struct timespec *deadline) {
  clockid_t clock = ((struct condition *)condition)->clock;
  return wait_condition(condition, mutex, world_time(clock, nanoseconds(deadline)));
}

EXPORT int pthread_cond_clockwait(pthread_cond_t *condition, pthread_mutex_t *mutex, clockid_t clock,
                                  const struct timespec *deadline) {
  return wait_condition(condition, mutex, world_time(clock, nanoseconds(deadline)));
}

EXPORT int pthread_cond_signal(pthread_cond_t *condition) {
  if (wake(me()->process, condition, 1, 1)) offer_turn();
  return 0;
}

EXPORT int pthread_cond_broadcast(pthread_cond_t *condition) {
  if (wake(me()->process, condition, 1, INT_MAX)) offer_turn();
  return 0;
}

// MARK: Read-write locks

/// Our view of `pthread_rwlock_t`.
struct sharing {
  int readers, writer;
};

static int share(pthread_rwlock_t *lock, bool writes, bool waits, int64_t deadline) {
  struct sharing *sharing = (struct sharing *)lock;
  struct thread *self = me();
  while (sharing->writer || (writes && sharing->readers)) {
    if (!waits) return EBUSY;
    if (sharing->writer == self->id) return EDEADLK;
    if (wait_for(self->process, lock, 1, deadline, "pthread_rwlock") == TIMED_OUT) return ETIMEDOUT;
  }
  if (writes) sharing->writer = self->id;
  else sharing->readers++;
  return 0;
}

EXPORT int pthread_rwlock_init(pthread_rwlock_t *lock, const pthread_rwlockattr_t *attributes) {
  (void)attributes;
  memset(lock, 0, sizeof *lock);
  return 0;
}
EXPORT int pthread_rwlock_destroy(pthread_rwlock_t *lock) {
  (void)lock;
  return 0;
}
EXPORT int pthread_rwlock_rdlock(pthread_rwlock_t *lock) { return share(lock, false, true, NEVER); }
EXPORT int pthread_rwlock_wrlock(pthread_rwlock_t *lock) { return share(lock, true, true, NEVER); }
EXPORT int pthread_rwlock_tryrdlock(pthread_rwlock_t *lock) { return share(lock, false, false, NEVER); }
EXPORT int pthread_rwlock_trywrlock(pthread_rwlock_t *lock) { return share(lock, true, false, NEVER); }
EXPORT int pthread_rwlock_timedrdlock(pthread_rwlock_t *lock, const struct timespec *deadline) {
  return share(lock, false, true, world_time(CLOCK_REALTIME, nanoseconds(deadline)));
}
EXPORT int pthread_rwlock_timedwrlock(pthread_rwlock_t *lock, const struct timespec *deadline) {
  return share(lock, true, true, world_time(CLOCK_REALTIME, nanoseconds(deadline)));
}

EXPORT int pthread_rwlock_unlock(pthread_rwlock_t *lock) {
  struct sharing *sharing = (struct sharing *)lock;
  if (sharing->writer) sharing->writer = 0;
  else sharing->readers--;
  if (!sharing->readers) {
    wake(me()->process, lock, 1, INT_MAX);
    offer_turn();
  }
  return 0;
}

// MARK: Semaphores

/// Our view of `sem_t`.
struct counter {
  unsigned value;
};

EXPORT int sem_init(sem_t *semaphore, int is_shared, unsigned value) {
  (void)is_shared;
  memset(semaphore, 0, sizeof *semaphore);
  ((struct counter *)semaphore)->value = value;
  return 0;
}

EXPORT int sem_destroy(sem_t *semaphore) {
  (void)semaphore;
  return 0;
}

static int take(sem_t *semaphore, int64_t deadline) {
  struct counter *counter = (struct counter *)semaphore;
  while (!counter->value) {
    enum outcome outcome = wait_for(me()->process, semaphore, 1, deadline, "sem_wait");
    if (outcome != WOKEN) {
      errno = outcome == TIMED_OUT ? ETIMEDOUT : EINTR;
      return -1;
    }
  }
  counter->value--;
  return 0;
}

EXPORT int sem_wait(sem_t *semaphore) { return take(semaphore, NEVER); }
EXPORT int sem_timedwait(sem_t *semaphore, const struct timespec *deadline) {
  return take(semaphore, world_time(CLOCK_REALTIME, nanoseconds(deadline)));
}
EXPORT int sem_clockwait(sem_t *semaphore, clockid_t clock, const struct timespec *deadline) {
  return take(semaphore, world_time(clock, nanoseconds(deadline)));
}
EXPORT int sem_trywait(sem_t *semaphore) {
  if (((struct counter *)semaphore)->value) return take(semaphore, NEVER);
  errno = EAGAIN;
  return -1;
}
EXPORT int sem_getvalue(sem_t *semaphore, int *value) {
  *value = (int)((struct counter *)semaphore)->value;
  return 0;
}
EXPORT int sem_post(sem_t *semaphore) {
  ((struct counter *)semaphore)->value++;
  if (wake(me()->process, semaphore, 1, 1)) offer_turn();
  return 0;
}

// MARK: Once

EXPORT int pthread_once(pthread_once_t *once, void (*function)(void)) {
  enum { NEW, BEGUN, DONE };
  while (UNLIKELY(*once != DONE)) {
    if (*once == NEW) {
      *once = BEGUN;
      function();
      *once = DONE;
      wake(me()->process, once, 1, INT_MAX);
    } else {
      wait_for(me()->process, once, 1, NEVER, "pthread_once");
    }
  }
  return 0;
}
