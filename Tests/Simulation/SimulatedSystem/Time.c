// SPDX-License-Identifier: Apache-2.0

// Clocks and sleeps. Time passes when all threads wait, and by a microsecond with each reading, so that loops which
// wait for a deadline end.

#define _GNU_SOURCE
#include "World.h"

#include <errno.h>
#include <limits.h>
#include <sys/syscall.h>
#include <sys/time.h>
#include <time.h>
#include <unistd.h>

int64_t nanoseconds(const struct timespec *time) {
  int64_t value;
  if (__builtin_mul_overflow((int64_t)time->tv_sec, SECOND, &value)) return time->tv_sec < 0 ? 0 : NEVER;
  return __builtin_add_overflow(value, (int64_t)time->tv_nsec, &value) ? NEVER : value;
}

int64_t uptime_of(const struct process *process) {
  int64_t passed = WORLD->now - process->anchor;
  return process->uptime + passed + (int64_t)((__int128)passed * process->drift / SECOND);
}

int64_t calendar_of(const struct process *process) { return uptime_of(process) + process->calendar; }

int64_t world_time_after(int64_t duration) {
  if (duration <= 0) return WORLD->now;
  const struct process *process = me()->process;
  duration -= (int64_t)((__int128)duration * process->drift / (SECOND + process->drift));
  return duration > NEVER - WORLD->now - 1 ? NEVER : WORLD->now + duration;
}

static bool is_calendar(clockid_t clock) { return clock == CLOCK_REALTIME || clock == CLOCK_REALTIME_COARSE; }

int64_t world_time(clockid_t clock, int64_t value) {
  if (value == NEVER) return NEVER;
  const struct process *process = me()->process;
  return world_time_after(value - (is_calendar(clock) ? calendar_of(process) : uptime_of(process)));
}

void read_clock(clockid_t clock, struct timespec *time) {
  const struct process *process = me()->process;
  WORLD->now += MICROSECOND;
  WORLD->readings++;
  int64_t value = is_calendar(clock) ? calendar_of(process) : uptime_of(process);
  // Processor time is the time since the process's machine started, which is enough for measurements.
  time->tv_sec = value / SECOND;
  time->tv_nsec = value % SECOND;
}

EXPORT int clock_gettime(clockid_t clock, struct timespec *time) {
  if (!is_inside) return (int)kernel(SYS_clock_gettime, clock, time);
  read_clock(clock, time);
  return 0;
}

EXPORT int gettimeofday(struct timeval *restrict time, void *restrict zone) {
  (void)zone;
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  time->tv_sec = now.tv_sec;
  time->tv_usec = now.tv_nsec / 1000;
  return 0;
}

EXPORT time_t time(time_t *result) {
  struct timespec now;
  clock_gettime(CLOCK_REALTIME, &now);
  if (result) *result = now.tv_sec;
  return now.tv_sec;
}

EXPORT int timespec_get(struct timespec *time, int base) {
  if (base != TIME_UTC) return 0;
  clock_gettime(CLOCK_REALTIME, time);
  return base;
}

EXPORT clock_t clock(void) {
  struct timespec now;
  clock_gettime(CLOCK_PROCESS_CPUTIME_ID, &now);
  return now.tv_sec * CLOCKS_PER_SEC + now.tv_nsec / 1000;
}

static int sleep_until(int64_t deadline, struct timespec *rest) {
  enum outcome outcome = wait_for(this_process, &this_thread->turn, 1, deadline, "sleep");
  if (outcome == TIMED_OUT) return 0;
  int64_t left = deadline > WORLD->now ? deadline - WORLD->now : 0;
  if (rest) *rest = (struct timespec){left / SECOND, left % SECOND};
  return EINTR;
}

EXPORT int clock_nanosleep(clockid_t clock, int flags, const struct timespec *time, struct timespec *rest) {
  if (time->tv_nsec < 0 || time->tv_nsec >= SECOND || time->tv_sec < 0) return EINVAL;
  if (flags & TIMER_ABSTIME) return sleep_until(world_time(clock, nanoseconds(time)), NULL);
  return sleep_until(world_time_after(nanoseconds(time)), rest);
}

EXPORT int nanosleep(const struct timespec *time, struct timespec *rest) {
  int error = clock_nanosleep(CLOCK_MONOTONIC, 0, time, rest);
  if (error) errno = error;
  return error ? -1 : 0;
}

EXPORT int usleep(useconds_t time) {
  return nanosleep(&(struct timespec){time / 1000000, time % 1000000 * 1000}, NULL);
}

EXPORT unsigned sleep(unsigned time) {
  struct timespec rest;
  return nanosleep(&(struct timespec){time, 0}, &rest) ? (unsigned)rest.tv_sec + 1 : 0;
}
