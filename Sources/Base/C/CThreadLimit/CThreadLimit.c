// SPDX-License-Identifier: Apache-2.0

#define _GNU_SOURCE
#include <dlfcn.h>
#include <pthread.h>
#include <sched.h>

enum { processor_count_max = 16 };

// Swift's tasks run on libdispatch, which starts up to one thread for each processor, and has no setting for that. It
// counts the processors with this function, before `main`. This definition replaces the C library's, and reports fewer.
// The threads still run on any processor.
int pthread_getaffinity_np(pthread_t thread, size_t size, cpu_set_t *processors) {
  int (*original)(pthread_t, size_t, cpu_set_t *) = dlsym(RTLD_NEXT, "pthread_getaffinity_np");
  // The call fails if the machine has more processors than fit into the set.
  int is_known = original != NULL && original(thread, size, processors) == 0;
  int count = 0;
  for (size_t processor = 0; processor < size * 8; processor++) {
    if (count < processor_count_max && (!is_known || CPU_ISSET_S(processor, size, processors))) {
      CPU_SET_S(processor, size, processors);
      count++;
    } else {
      CPU_CLR_S(processor, size, processors);
    }
  }
  return 0;
}
