// SPDX-License-Identifier: Apache-2.0

// How a process joins its world, and how a world fails.

#define _GNU_SOURCE
#include "Copies.h"

#include <dlfcn.h>
#include <errno.h>
#include <execinfo.h>
#include <fcntl.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <unistd.h>

bool is_inside;
struct process *this_process;
__thread struct thread *this_thread __attribute__((tls_model("initial-exec")));

long (*kernel)(long number, ...) = first_kernel;

void *original(const char *name) {
  void *found = dlsym(RTLD_NEXT, name);
  if (!found) abort();
  return found;
}

long first_kernel(long number, ...) {
  va_list list;
  va_start(list, number);
  long a[6];
  for (int i = 0; i < 6; i++) a[i] = va_arg(list, long);
  va_end(list);
  kernel = (long (*)(long, ...))original("syscall");
  return kernel(number, a[0], a[1], a[2], a[3], a[4], a[5]);
}

/// A crash must not be silent. The keeper sees the end of the process, and lets the others continue.
static void report_crash(int number, siginfo_t *info, void *context) {
  (void)context;
  char text[160];
  int length = snprintf(text, sizeof text, "simulation: %s, thread %d: signal %d at %p\n", this_process->name,
                        this_thread ? this_thread->id : 0, number, info->si_addr);
  kernel(SYS_write, 2, text, length);
  void *frames[64];
  backtrace_symbols_fd(frames, backtrace(frames, 64), 2);
  raise(number);
}

/// The keeper sends this signal to all threads of a world that has failed.
static void report_place(int number, siginfo_t *info, void *context) {
  (void)number, (void)info, (void)context;
  char text[160];
  int length = snprintf(text, sizeof text, "\n%s, thread %d %s: %s\n", this_process->name,
                        this_thread ? this_thread->id : 0, this_thread ? this_thread->name : "",
                        this_thread ? this_thread->reason : "");
  kernel(SYS_write, 2, text, length);
  void *frames[64];
  backtrace_symbols_fd(frames, backtrace(frames, 64), 2);
}

static void install(int number, void (*handler)(int, siginfo_t *, void *), int flags) {
  struct sigaction action;
  memset(&action, 0, sizeof action);
  action.sa_sigaction = handler;
  action.sa_flags = SA_SIGINFO | SA_ONSTACK | flags;
  ORIGINAL(sigaction)(number, &action, NULL);
}

void join_world(void) {
  if (is_inside) {
    fprintf(stderr, "simulation: a thread was not started with pthread_create\n");
    abort();
  }
  const char *place = getenv("SIMULATED_SYSTEM");
  int process, thread;
  if (!place || sscanf(place, "%d:%d", &process, &thread) != 2) {
    fprintf(stderr, "simulation: start this program with `simulate-system`\n");
    _exit(70);
  }
  void *world = mmap(WORLD, sizeof(struct world), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED_NOREPLACE, WORLD_FILE,
                     0);
  if (world != WORLD) {
    fprintf(stderr, "simulation: cannot join the world: %s. Only a director may start processes.\n", strerror(errno));
    _exit(70);
  }
  kernel(SYS_close, WORLD_FILE);
  is_inside = true;
  this_process = &WORLD->processes[process];
  this_thread = &WORLD->threads[thread];
  this_thread->kernel_id = (int32_t)kernel(SYS_gettid);
  this_thread->handle = pthread_self();
  await_turn(this_thread);
  const int crashes[] = {SIGSEGV, SIGBUS, SIGILL, SIGTRAP, SIGABRT, SIGFPE};
  for (size_t i = 0; i < sizeof crashes / sizeof *crashes; i++) install(crashes[i], report_crash, SA_RESETHAND);
  install(SIGURG, report_place, SA_RESTART);
  install(SIGPROF, copy_process, SA_RESTART);
  find_thread_ids();
}

__attribute__((constructor)) static void start(void) {
  if (!getenv("SIMULATED_SYSTEM")) return;
  // Programs copy their environment to the heap, and this path differs between clones: see Heap.c.
  unsetenv("LD_PRELOAD");
  me();
  start_threads();
  replace_swift_executor();
}

void fail(const char *format, ...) {
  va_list list;
  va_start(list, format);
  vsnprintf(WORLD->failure, sizeof WORLD->failure, format, list);
  va_end(list);
  if (!is_inside) report_failure(WORLD->failure);
  WORLD->has_failed = true;
  kernel(SYS_kill, WORLD->keeper, SIGUSR1);
  // The keeper ends this process.
  while (true) kernel(SYS_ppoll, NULL, 0, NULL, NULL, 0);
}

void write_log(const char *format, ...) {
  char text[512];
  const struct thread *thread = this_thread ? this_thread : WORLD->running;
  int length = snprintf(text, sizeof text, "%lld %s %d: ", (long long)WORLD->now,
                        thread && thread->process ? thread->process->name : "keeper", thread ? thread->id : 0);
  va_list list;
  va_start(list, format);
  length += vsnprintf(text + length, sizeof text - length - 1, format, list);
  va_end(list);
  if (length > (int)sizeof text - 2) length = sizeof text - 2;
  text[length++] = '\n';
  int error = errno;
  kernel(SYS_write, LOG_FILE, text, length);
  errno = error;
}

void describe_threads(void) {
  const char *const states[] = {"unused", "runnable", "running", "blocked", "ended"};
  for (int i = 0; i < WORLD->thread_limit; i++) {
    const struct thread *thread = &WORLD->threads[i];
    if (thread->state == UNUSED || thread->state == ENDED) continue;
    fprintf(stderr, "  %-16s %5d %-16s %-8s %s%s\n", thread->process->name, thread->id, thread->name,
            states[thread->state], thread->state == BLOCKED ? thread->reason : "",
            thread->process->is_paused ? " (paused)" : "");
  }
}
