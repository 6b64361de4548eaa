// SPDX-License-Identifier: Apache-2.0

// `syscall`, through which Swift's locks, libdispatch and BoringSSL use futexes, thread ids and random numbers.

#define _GNU_SOURCE
#include "World.h"

#include <errno.h>
#include <limits.h>
#include <linux/futex.h>
#include <stdarg.h>
#include <stdio.h>
#include <sys/syscall.h>
#include <time.h>

static long failed(int error) {
  errno = error;
  return -1;
}

static long futex_wait(uint32_t *word, uint32_t expected, uint32_t bits, int64_t deadline) {
  if (*word != expected) return failed(EAGAIN);
  switch (wait_for(me()->process, word, bits, deadline, "futex")) {
    case WOKEN: return 0;
    case TIMED_OUT: return failed(ETIMEDOUT);
    case INTERRUPTED: return failed(EINTR);
  }
  return 0;
}

/// The word of a lock contains the id of the owner, and a bit that tells it to make a system call to unlock.
static long futex_lock(uint32_t *word, int64_t deadline, bool waits) {
  struct thread *self = me();
  while (*word & FUTEX_TID_MASK) {
    if ((*word & FUTEX_TID_MASK) == (uint32_t)self->id) return failed(EDEADLK);
    if (!waits) return failed(EAGAIN);
    *word |= FUTEX_WAITERS;
    if (wait_for(self->process, word, 1, deadline, "futex lock") == TIMED_OUT) return failed(ETIMEDOUT);
  }
  *word = (uint32_t)self->id | (*word & FUTEX_WAITERS);
  return 0;
}

/// Keeps the bit, because other threads may still wait. At worst, the next owner makes a call too many.
static long futex_unlock(uint32_t *word) {
  int woken = wake(me()->process, word, 1, 1);
  *word = woken ? FUTEX_WAITERS : 0;
  if (woken) offer_turn();
  return 0;
}

static long futex(uint32_t *word, int operation, uint32_t value, const struct timespec *time, uint32_t *other,
                  uint32_t value3) {
  struct process *process = me()->process;
  int64_t deadline = NEVER;
  clockid_t clock = operation & FUTEX_CLOCK_REALTIME ? CLOCK_REALTIME : CLOCK_MONOTONIC;
  long woken;
  switch (operation & FUTEX_CMD_MASK) {
    case FUTEX_WAIT:
      if (time) deadline = world_time_after(nanoseconds(time));
      return futex_wait(word, value, UINT32_MAX, deadline);
    case FUTEX_WAIT_BITSET:
      if (time) deadline = world_time(clock, nanoseconds(time));
      return futex_wait(word, value, value3, deadline);
    case FUTEX_WAKE: value3 = UINT32_MAX; __attribute__((fallthrough));
    case FUTEX_WAKE_BITSET:
      woken = wake(process, word, value3, (int)value);
      if (woken) offer_turn();
      return woken;
    case FUTEX_CMP_REQUEUE:
      if (*word != value3) return failed(EAGAIN);
      __attribute__((fallthrough));
    case FUTEX_REQUEUE:
      woken = wake(process, word, UINT32_MAX, (int)value);
      return woken + move_waiting(process, word, other, (int)(intptr_t)time);
    case FUTEX_LOCK_PI: clock = CLOCK_REALTIME; __attribute__((fallthrough));
    case FUTEX_LOCK_PI2:
      if (time) deadline = world_time(clock, nanoseconds(time));
      return futex_lock(word, deadline, true);
    case FUTEX_TRYLOCK_PI: return futex_lock(word, NEVER, false);
    case FUTEX_UNLOCK_PI: return futex_unlock(word);
    default: fail("the futex operation %d is not simulated", operation);
  }
}

EXPORT long syscall(long number, ...) {
  va_list list;
  va_start(list, number);
  long a[6];
  for (int i = 0; i < 6; i++) a[i] = va_arg(list, long);
  va_end(list);
  if (is_inside) {
    switch (number) {
      case SYS_futex:
        return futex((uint32_t *)a[0], (int)a[1], (uint32_t)a[2], (const struct timespec *)a[3], (uint32_t *)a[4],
                     (uint32_t)a[5]);
      case SYS_gettid: return me()->id;
      case SYS_getpid: return this_process->id;
      case SYS_getrandom:
        fill_random((void *)a[0], (size_t)a[1]);
        return a[1];
      case SYS_sched_yield:
        yield_turn();
        return 0;
      case SYS_clock_gettime:
        read_clock((clockid_t)a[0], (struct timespec *)a[1]);
        return 0;
      case SYS_renameat2:
        return renameat2((int)a[0], (const char *)a[1], (int)a[2], (const char *)a[3], (unsigned)a[4]);
      case SYS_mmap: case SYS_munmap: case SYS_membarrier: case SYS_getcpu: case SYS_ioprio_set:
      case SYS_memfd_create: case SYS_statx: case SYS_copy_file_range: case SYS_getdents64: case SYS_openat2:
        break;
      default: LOG("the system call %ld is not simulated", number);
    }
  }
  return kernel(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}
