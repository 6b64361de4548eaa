/* SPDX-License-Identifier: Apache-2.0 */
#include <stdlib.h>
#include <sys/resource.h>

/* By default, swift-testing starts thousands of tests at once, and those with timeouts starve. A package cannot pass
   options to `swift test`, so the limit is set here, before `main`. */
__attribute__((constructor)) static void limit_concurrent_tests(void) {
  setenv("SWT_EXPERIMENTAL_MAXIMUM_PARALLELIZATION_WIDTH", "4", 0);
}

/* Tests run several nodes in one process, which can exceed the usual soft limit of 1,024 open files. */
__attribute__((constructor)) static void allow_more_open_files(void) {
  struct rlimit limit;
  if (getrlimit(RLIMIT_NOFILE, &limit) != 0) return;
  limit.rlim_cur = limit.rlim_max;
  setrlimit(RLIMIT_NOFILE, &limit);
}
