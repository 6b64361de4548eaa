// SPDX-License-Identifier: Apache-2.0

// Copies of a running world, so that many worlds begin with processes that have already started.
//
// Each process forks, and then makes its threads again: all of them wait for their turn in `await_turn`, which notes
// how to continue there. The simulated system has no state in the kernel, except for files, which are opened again.

#define _GNU_SOURCE
#include "Copies.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <sched.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/sysmacros.h>
#include <sys/syscall.h>
#include <unistd.h>

struct context contexts[THREADS_MAX];

/// Where the C library keeps the kernel's id of a thread, from the thread's handle.
static size_t id_offset;

static int32_t *id_of(pthread_t handle) { return (int32_t *)((char *)handle + id_offset); }

void find_thread_ids(void) {
  int32_t id = (int32_t)kernel(SYS_gettid);
  while (id_offset < 4096 && *id_of(pthread_self()) != id) id_offset += sizeof id;
}

// MARK: Files

static bool moved(const char *path, const char *from, const char *to, char result[PATH_MAX]) {
  size_t length = strlen(from);
  if (strncmp(path, from, length) || (path[length] && path[length] != '/')) return false;
  return snprintf(result, PATH_MAX, "%s%s", to, path + length) < PATH_MAX;
}

static bool read_path(const char *link, char path[PATH_MAX]) {
  long length = kernel(SYS_readlinkat, AT_FDCWD, link, path, PATH_MAX - 1);
  if (length > 0) path[length] = 0;
  return length > 0;
}

/// Opens a file's copy in its place, with the same flags, position and lock.
static void open_again(int file, const char *path) {
  long flags = kernel(SYS_fcntl, file, F_GETFL), marks = kernel(SYS_fcntl, file, F_GETFD);
  long position = kernel(SYS_lseek, file, 0, SEEK_CUR);
  long copy = kernel(SYS_openat, AT_FDCWD, path, flags & ~(O_CREAT | O_EXCL | O_TRUNC), 0);
  if (copy < 0) return;
  if (position > 0) kernel(SYS_lseek, copy, position, SEEK_SET);
  kernel(SYS_dup3, copy, file, marks & FD_CLOEXEC ? O_CLOEXEC : 0);
  kernel(SYS_close, copy);
  if (file_locks[file]) kernel(SYS_flock, file, file_locks[file] | LOCK_NB);
}

/// Lets shared memory in a file refer to the file's copy.
static void map_again(const struct stat *status, int copy) {
  static char text[1 << 20];
  int file = (int)kernel(SYS_openat, AT_FDCWD, "/proc/self/maps", O_RDONLY | O_CLOEXEC, 0);
  long size = 0, count;
  while ((count = kernel(SYS_read, file, text + size, sizeof text - 1 - (size_t)size)) > 0) size += count;
  kernel(SYS_close, file);
  text[size] = 0;
  for (char *line = text, *end; (end = strchr(line, '\n')); line = end + 1) {
    unsigned long start, limit, offset, inode;
    unsigned major, minor;
    char access[5];
    *end = 0;
    int found = sscanf(line, "%lx-%lx %4s %lx %x:%x %lu", &start, &limit, access, &offset, &major, &minor, &inode);
    if (found != 7) continue;
    if (inode != status->st_ino || makedev(major, minor) != status->st_dev || access[3] != 's') continue;
    int protection = (access[0] == 'r' ? PROT_READ : 0) | (access[1] == 'w' ? PROT_WRITE : 0);
    void *place = (void *)start;
    if (mmap(place, limit - start, protection, MAP_SHARED | MAP_FIXED, copy, (off_t)offset) != place) _exit(70);
  }
}

/// Copies a file without a name. SQLite has such files, as memory that its connections share.
static void copy_nameless_file(int file) {
  struct stat status;
  if (ORIGINAL(fstat)(file, &status) || !S_ISREG(status.st_mode) || status.st_nlink) return;
  long marks = kernel(SYS_fcntl, file, F_GETFD), position = kernel(SYS_lseek, file, 0, SEEK_CUR);
  int copy = (int)kernel(SYS_memfd_create, "copy", 0);
  if (copy < 0 || !copy_bytes(file, copy)) _exit(70);
  // The original still has this position.
  kernel(SYS_lseek, file, position, SEEK_SET);
  kernel(SYS_lseek, copy, position, SEEK_SET);
  map_again(&status, copy);
  kernel(SYS_dup3, copy, file, marks & FD_CLOEXEC ? O_CLOEXEC : 0);
  kernel(SYS_close, copy);
}

static void move_files(const char *from, const char *to) {
  char path[PATH_MAX], copy[PATH_MAX], link[64];
  if (read_path("/proc/self/cwd", path) && moved(path, from, to, copy)) kernel(SYS_chdir, copy);
  for (int file = 0; file < FILES_MAX; file++) {
    if (this_process->files[file]) continue;
    snprintf(link, sizeof link, "/proc/self/fd/%d", file);
    if (!read_path(link, path)) continue;
    if (moved(path, from, to, copy)) open_again(file, copy);
    copy_nameless_file(file);
  }
}

// MARK: Threads

static int continue_thread(void *argument) {
  struct thread *thread = argument;
  uint64_t blocked = thread->blocked & ~(UINT64_C(1) << (SIGURG - 1));
  kernel(SYS_rt_sigprocmask, SIG_SETMASK, &blocked, NULL, sizeof blocked);
  thread->kernel_id = (int32_t)kernel(SYS_gettid);
  _longjmp(contexts[thread - WORLD->threads].place, 1);
}

static void make_thread(struct thread *thread) {
  const struct context *context = &contexts[thread - WORLD->threads];
  const int flags = CLONE_VM | CLONE_FS | CLONE_FILES | CLONE_SIGHAND | CLONE_THREAD | CLONE_SYSVSEM | CLONE_SETTLS
      | CLONE_PARENT_SETTID | CLONE_CHILD_CLEARTID;
  // Below the frame to which the thread returns, its stack is free.
  char *stack = (char *)((uintptr_t)(context->stack - 4096) & ~(uintptr_t)15);
  int32_t *id = id_of(thread->handle);
  if (clone(continue_thread, stack, flags, thread, id, context->thread_pointer, id) < 0) {
    fail("cannot copy a thread of %s: %s", this_process->name, strerror(errno));
  }
}

/// Runs on the reaper, which the keeper interrupts for this.
void copy_process(int number, siginfo_t *info, void *signal_context) {
  (void)number, (void)info, (void)signal_context;
  if (kernel(SYS_clone, CLONE_PARENT | SIGCHLD, 0, 0, 0, 0)) return;
  char path[64], from[PATH_MAX], to[PATH_MAX];
  const struct repetition *repetition = (const struct repetition *)WORLD->request_data;
  strcpy(from, repetition->directory);
  snprintf(to, sizeof to, "%s%s", from, COPY_SUFFIX);
  snprintf(path, sizeof path, "/proc/%d/fd/%d", WORLD->keeper, WORLD_FILE);
  int file = (int)kernel(SYS_openat, AT_FDCWD, path, O_RDWR | O_CLOEXEC, 0);
  void *world = mmap(WORLD, sizeof(struct world), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, file, 0);
  if (file < 0 || world != WORLD) _exit(70);
  kernel(SYS_close, file);
  *id_of(pthread_self()) = this_process->reaper_id = (int32_t)kernel(SYS_gettid);
  this_process->kernel_id = (int32_t)kernel(SYS_getpid);
  move_files(from, to);
  for (int32_t i = 0; i < WORLD->thread_limit; i++) {
    struct thread *thread = &WORLD->threads[i];
    if (thread->process == this_process && thread->state != UNUSED && thread->state != ENDED) make_thread(thread);
  }
  atomic_fetch_add(&WORLD->copied_count, 1);
  kernel(SYS_futex, &WORLD->copied_count, FUTEX_WAKE, 1, NULL, NULL, 0);
}
