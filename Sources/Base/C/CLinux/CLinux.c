/* SPDX-License-Identifier: Apache-2.0 */
#define _GNU_SOURCE
#include "CLinux.h"

#include <fcntl.h>
#include <malloc.h>
#include <sched.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/prctl.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/utsname.h>
#include <unistd.h>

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

void blocktree_keep_freed_memory(int bytes) {
  mallopt(M_MMAP_THRESHOLD, bytes);
  mallopt(M_TRIM_THRESHOLD, bytes);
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

int blocktree_can_sync_filesystem(int folder) {
  /* Before Linux 5.8, syncfs does not report failed writes. */
  struct utsname system;
  int major, minor;
  if (uname(&system) != 0 || sscanf(system.release, "%d.%d", &major, &minor) != 2) return 0;
  if (major < 5 || (major == 5 && minor < 8)) return 0;
  struct statfs filesystem;
  if (fstatfs(folder, &filesystem) != 0) return 0;
  /* With FUSE and some network filesystems, syncfs succeeds without reaching the disk. */
  switch ((unsigned)filesystem.f_type) {
    case 0xEF53:     /* ext4 */
    case 0x58465342: /* XFS */
    case 0x9123683E: /* btrfs */
    case 0x2011BAB0: /* exFAT */
    case 0x4D44:     /* FAT */
      return 1;
    default:
      return 0;
  }
}

int blocktree_sync_filesystem(int folder) {
  /* On filesystems without a journal, only fsync flushes the disk's cache after the last write. */
  return syncfs(folder) == 0 ? fsync(folder) : -1;
}

int blocktree_act_as_user(unsigned user) { return setresuid(user, user, 0); }

/* The C library's function would signal all other threads to follow. */
int blocktree_act_as_user_on_thread(unsigned user) { return (int)syscall(SYS_setresuid, user, user, 0U); }

void blocktree_start_writing(int file) { sync_file_range(file, 0, 0, SYNC_FILE_RANGE_WRITE); }
