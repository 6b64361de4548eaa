// SPDX-License-Identifier: Apache-2.0

// Runs Swift's tasks on two threads of ours, in an order that the seed chooses. libdispatch, which does this otherwise,
// looks at the load of the machine to decide how many threads it needs.

#define _GNU_SOURCE
#include "World.h"

#include <dlfcn.h>
#include <stdlib.h>
#include <time.h>

#define SWIFT __attribute__((swiftcall))

/// Swift's `SerialExecutorRef`. Zero stands for any thread.
struct executor {
  void *identity, *implementation;
};

static void (*run_job)(void *job, struct executor executor) SWIFT;
static struct executor (*main_executor)(void) SWIFT;

/// A function with its argument, or one of Swift's jobs if there is no function.
struct job {
  void (*function)(void *argument);
  void *argument;
};

struct queue {
  struct job *jobs;
  size_t count, capacity;
};

static struct queue anywhere, on_main;

/// A binary heap would be faster, but few jobs wait at a time.
static struct delayed {
  int64_t time;
  struct queue *queue;
  struct job job;
} *delayed;
static size_t delayed_count, delayed_capacity;
static int64_t next_delayed = NEVER;

static void *grown(void *memory, size_t count, size_t *capacity, size_t size) {
  if (count < *capacity) return memory;
  *capacity = *capacity ? 2 * *capacity : 64;
  memory = realloc(memory, *capacity * size);
  if (!memory) abort();
  return memory;
}

static void add(struct queue *queue, struct job job) {
  queue->jobs = grown(queue->jobs, queue->count, &queue->capacity, sizeof *queue->jobs);
  queue->jobs[queue->count++] = job;
  wake(me()->process, queue, 1, 1);
}

static void run_one(struct queue *queue, struct executor executor) {
  size_t chosen = queue->count > 1 ? random_below(&WORLD->order_random, queue->count) : 0;
  struct job job = queue->jobs[chosen];
  queue->jobs[chosen] = queue->jobs[--queue->count];
  if (job.function) job.function(job.argument);
  else run_job(job.argument, executor);
}

/// Moves delayed jobs that are due to their queues.
static void take_due(void) {
  if (WORLD->now < next_delayed) return;
  next_delayed = NEVER;
  for (size_t i = 0; i < delayed_count;) {
    struct delayed due = delayed[i];
    if (due.time > WORLD->now) {
      if (due.time < next_delayed) next_delayed = due.time;
      i++;
      continue;
    }
    delayed[i] = delayed[--delayed_count];
    add(due.queue, due.job);
  }
}

static void *run_anywhere(void *unused) {
  (void)unused;
  while (true) {
    take_due();
    if (anywhere.count) run_one(&anywhere, (struct executor){0});
    else wait_for(me()->process, &anywhere, 1, next_delayed, "Swift's tasks");
  }
  return NULL;
}

/// The first task starts the thread, so that programs without tasks have none.
static void need_thread(void) {
  static bool has_started;
  if (has_started) return;
  has_started = true;
  pthread_t thread;
  pthread_create(&thread, NULL, run_anywhere, NULL);
  pthread_setname_np(thread, "swift tasks");
}

SWIFT static void enqueue(void *job, void *original) {
  (void)original;
  need_thread();
  add(&anywhere, (struct job){NULL, job});
}

static void enqueue_at(int64_t time, struct queue *queue, struct job job) {
  need_thread();
  delayed = grown(delayed, delayed_count, &delayed_capacity, sizeof *delayed);
  delayed[delayed_count++] = (struct delayed){time, queue, job};
  if (time >= next_delayed) return;
  next_delayed = time;
  wake(me()->process, &anywhere, 1, 1);
}

SWIFT static void enqueue_with_delay(unsigned long long delay, void *job, void *original) {
  (void)original;
  enqueue_at(world_time_after((int64_t)delay), &anywhere, (struct job){NULL, job});
}

SWIFT static void enqueue_with_deadline(long long seconds, long long nanosecond, long long tolerance_seconds,
                                        long long tolerance_nanosecond, int clock, void *job, void *original) {
  (void)tolerance_seconds, (void)tolerance_nanosecond, (void)original;
  // Swift's clocks: 1 is continuous, 2 suspends with the machine, 3 is the calendar.
  const struct timespec deadline = {seconds, nanosecond};
  int64_t time = world_time(clock == 3 ? CLOCK_REALTIME : CLOCK_MONOTONIC, nanoseconds(&deadline));
  enqueue_at(time, &anywhere, (struct job){NULL, job});
}

SWIFT static void enqueue_on_main(void *job, void *original) {
  (void)original;
  add(&on_main, (struct job){NULL, job});
}

SWIFT static void drain_main(void *original, void *override) {
  (void)original, (void)override;
  while (true) {
    if (on_main.count) run_one(&on_main, main_executor());
    else wait_for(me()->process, &on_main, 1, NEVER, "the main actor's tasks");
  }
}

// MARK: Calls of libdispatch for which there are no hooks

/// Whether Swift's runtime is the caller. All others get the real functions.
static bool is_swift(const void *caller) {
  static const void *known[2][8];
  for (int answer = 0; answer < 2; answer++) {
    for (int i = 0; i < 8; i++) {
      if (known[answer][i] == caller) return answer;
    }
  }
  static unsigned count;
  Dl_info found, runtime;
  bool answer = run_job && dladdr(caller, &found) && dladdr(*(void **)&run_job, &runtime)
      && found.dli_fbase == runtime.dli_fbase;
  known[answer][count++ % 8] = caller;
  return answer;
}

static struct queue *queue_like(const void *dispatch_queue) {
  static const void *main_queue;
  if (!main_queue) main_queue = dlsym(RTLD_DEFAULT, "_dispatch_main_q");
  if (dispatch_queue == main_queue) return &on_main;
  need_thread();
  return &anywhere;
}

/// Starts jobs of the main actor.
EXPORT void dispatch_async_f(void *queue, void *argument, void (*function)(void *argument)) {
  if (!is_swift(__builtin_return_address(0))) return ORIGINAL(dispatch_async_f)(queue, argument, function);
  add(queue_like(queue), (struct job){function, argument});
}

/// Ends sleeps.
EXPORT void dispatch_after_f(uint64_t time, void *queue, void *argument, void (*function)(void *argument)) {
  if (!is_swift(__builtin_return_address(0))) return ORIGINAL(dispatch_after_f)(time, queue, argument, function);
  // libdispatch's clocks: the two upper bits are set for the calendar, whose time is negative.
  clockid_t clock = time >> 62 == 3 ? CLOCK_REALTIME : CLOCK_MONOTONIC;
  int64_t value = time >> 62 == 3 ? -(int64_t)time : (int64_t)(time & INT64_MAX);
  int64_t deadline = value >= INT64_MAX >> 1 ? NEVER : world_time(clock, value);
  enqueue_at(deadline, queue_like(queue), (struct job){function, argument});
}

/// Would start threads of libdispatch for a queue that only sleeps use.
EXPORT void dispatch_queue_set_width(void *queue, long width) {
  if (!is_swift(__builtin_return_address(0))) ORIGINAL(dispatch_queue_set_width)(queue, width);
}

static void hook(const char *name, void *function) {
  void **place = dlsym(RTLD_DEFAULT, name);
  if (place) *place = function;
}

void replace_swift_executor(void) {
  *(void **)&run_job = dlsym(RTLD_DEFAULT, "swift_job_run");
  if (!run_job) return;
  *(void **)&main_executor = dlsym(RTLD_DEFAULT, "swift_task_getMainExecutor");
  hook("swift_task_enqueueGlobal_hook", enqueue);
  hook("swift_task_enqueueGlobalWithDelay_hook", enqueue_with_delay);
  hook("swift_task_enqueueGlobalWithDeadline_hook", enqueue_with_deadline);
  hook("swift_task_enqueueMainExecutor_hook", enqueue_on_main);
  hook("swift_task_asyncMainDrainQueue_hook", drain_main);
}
