// SPDX-License-Identifier: Apache-2.0

// A library for LD_PRELOAD that makes a program see 384 processors. If CPU_MAX names a file, that file is the
// limit of the program's container.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/magic.h>
#include <pthread.h>
#include <sched.h>
#include <stdarg.h>
#include <stdlib.h>
#include <string.h>
#include <sys/vfs.h>
#include <unistd.h>

enum { processor_count = 384 };

long sysconf(int name) {
  if (name == _SC_NPROCESSORS_ONLN || name == _SC_NPROCESSORS_CONF) return processor_count;
  long (*real)(int) = dlsym(RTLD_NEXT, "sysconf");
  return real(name);
}

int sched_getaffinity(pid_t process, size_t size, cpu_set_t *set) {
  CPU_ZERO_S(size, set);
  for (int processor = 0; processor < processor_count; processor++) CPU_SET_S(processor, size, set);
  return 0;
}

int pthread_getaffinity_np(pthread_t thread, size_t size, cpu_set_t *set) { return sched_getaffinity(0, size, set); }

static void nap(void *unused) { usleep(20000); }

// Makes libdispatch start all threads that it may, as it does under load. Shipped programs hide these functions.
static void load_libdispatch(void) {
  void *(*global_queue)(long, unsigned long) = dlsym(RTLD_DEFAULT, "dispatch_get_global_queue");
  void (*enqueue)(void *, void *, void (*)(void *)) = dlsym(RTLD_DEFAULT, "dispatch_async_f");
  for (int task = 0; enqueue && task < processor_count; task++) enqueue(global_queue(0, 0), NULL, nap);
}

// NIO calls this at the start. It would prefer the limits of the control group, if it found their filesystem.
int statfs(const char *path, struct statfs *result) {
  if (strcmp(path, "/sys/fs/cgroup") == 0) {
    load_libdispatch();
    result->f_type = CGROUP2_SUPER_MAGIC;
    errno = ENOENT;
    return getenv("CPU_MAX") ? 0 : -1;
  }
  int (*real)(const char *, struct statfs *) = dlsym(RTLD_NEXT, "statfs");
  return real(path, result);
}

int open(const char *path, int flags, ...) {
  va_list arguments;
  va_start(arguments, flags);
  mode_t mode = va_arg(arguments, mode_t);
  va_end(arguments);
  int is_limit = getenv("CPU_MAX") && strcmp(path, "/sys/fs/cgroup/cpu.max") == 0;
  return openat(AT_FDCWD, is_limit ? getenv("CPU_MAX") : path, flags, mode);
}
