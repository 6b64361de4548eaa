// SPDX-License-Identifier: Apache-2.0

// A library for LD_PRELOAD that makes a program see 384 processors.

#define _GNU_SOURCE
#include <dlfcn.h>
#include <errno.h>
#include <pthread.h>
#include <sched.h>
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

// NIO prefers the limits of the control group, if it finds their filesystem.
int statfs(const char *path, struct statfs *result) {
  if (strcmp(path, "/sys/fs/cgroup") == 0) {
    errno = ENOENT;
    return -1;
  }
  int (*real)(const char *, struct statfs *) = dlsym(RTLD_NEXT, "statfs");
  return real(path, result);
}
