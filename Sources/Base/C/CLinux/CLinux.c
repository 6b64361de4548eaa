/* SPDX-License-Identifier: Apache-2.0 */
#define _GNU_SOURCE
#include "CLinux.h"

#include <sched.h>
#include <signal.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>

int blocktree_adopt_orphans(void) { return prctl(PR_SET_CHILD_SUBREAPER, 1UL, 0UL, 0UL, 0UL); }

#ifndef PR_SET_IO_FLUSHER
#define PR_SET_IO_FLUSHER 57
#endif

int blocktree_serve_filesystem(void) { return prctl(PR_SET_IO_FLUSHER, 1UL, 0UL, 0UL, 0UL); }

int blocktree_enter_mount_namespace(int file) {
  /* Threads share their working directory, which has no place in another namespace. */
  return unshare(CLONE_FS) == 0 ? setns(file, CLONE_NEWNS) : -1;
}

int blocktree_usable_core_count(void) {
  cpu_set_t cores;
  return sched_getaffinity(0, sizeof cores, &cores) == 0 ? CPU_COUNT(&cores) : 0;
}

int blocktree_is_ignored(int number) {
  struct sigaction action;
  return sigaction(number, NULL, &action) == 0 && !(action.sa_flags & SA_SIGINFO) && action.sa_handler == SIG_IGN;
}

int blocktree_handle_signal(int number, void (*handler)(int, void *, void *)) {
  struct sigaction action;
  memset(&action, 0, sizeof action);
  sigemptyset(&action.sa_mask);
  action.sa_sigaction = (void (*)(int, siginfo_t *, void *))handler;
  action.sa_flags = SA_SIGINFO | SA_RESTART;
  return sigaction(number, &action, NULL);
}

int blocktree_is_from_kernel(const void *info) { return ((const siginfo_t *)info)->si_code > 0; }

int blocktree_open_memory_file(void) { return memfd_create("blocktree", MFD_CLOEXEC); }
