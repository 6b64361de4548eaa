// SPDX-License-Identifier: Apache-2.0

// A library for LD_PRELOAD that counts allocations and copies, or simulates a slow disk. preload.py controls it through
// a mapped file for each process. Needs glibc on a 64-bit machine.

#define _GNU_SOURCE
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <time.h>
#include <unistd.h>

enum { NANOSECONDS_PER_SECOND = 1000000000, INODE_SLOTS = 65521 };

// Must match `State` in preload.py.
static struct {
  _Atomic uint64_t is_counting, allocations, copied_bytes, zeroed_bytes, disk_bytes_per_second;
} initial_state, *state = &initial_state;

__attribute__((constructor)) static void map_state(void) {
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s/%d.state", getenv("BENCH_STATE_FOLDER"), getpid());
  int file = open(path, O_RDWR | O_CREAT, 0600);
  if (file < 0 || ftruncate(file, sizeof *state) != 0) abort();
  state = mmap(NULL, sizeof *state, PROT_READ | PROT_WRITE, MAP_SHARED, file, 0);
  if (state == MAP_FAILED) abort();
  close(file);
}

// Other names of glibc's functions. dlsym cannot be used to find the originals, because it may allocate.
void *__libc_malloc(size_t);
void *__libc_calloc(size_t, size_t);
void *__libc_realloc(void *, size_t);
void *__libc_memalign(size_t, size_t);
void *__memmove_chk(void *, const void *, size_t, size_t);
void *__memset_chk(void *, int, size_t, size_t);

static void *counted(void *memory) {
  if (state->is_counting) state->allocations++;
  return memory;
}

void *malloc(size_t size) { return counted(__libc_malloc(size)); }
void *calloc(size_t count, size_t size) { return counted(__libc_calloc(count, size)); }
void *realloc(void *old, size_t size) { return counted(__libc_realloc(old, size)); }
void *aligned_alloc(size_t alignment, size_t size) { return counted(__libc_memalign(alignment, size)); }

int posix_memalign(void **result, size_t alignment, size_t size) {
  return (*result = aligned_alloc(alignment, size)) ? 0 : ENOMEM;
}

void *memmove(void *target, const void *source, size_t size) {
  if (state->is_counting) state->copied_bytes += size;
  return __memmove_chk(target, source, size, size);
}

void *memcpy(void *, const void *, size_t) __attribute__((alias("memmove")));

void *memset(void *target, int value, size_t size) {
  if (state->is_counting && value == 0) state->zeroed_bytes += size;
  return __memset_chk(target, value, size, size);
}

// Counts by inode, because the store writes through one descriptor and syncs through another.
static _Atomic uint64_t *unsynced_bytes(int file) {
  static _Atomic uint64_t slots[INODE_SLOTS];
  struct stat status;
  return &slots[fstat(file, &status) == 0 ? status.st_ino % INODE_SLOTS : 0];
}

ssize_t pwritev(int file, const struct iovec *parts, int count, off_t offset) {
  ssize_t written = syscall(SYS_pwritev, file, parts, count, offset, 0L);
  if (written > 0 && state->disk_bytes_per_second) *unsynced_bytes(file) += written;
  return written;
}

ssize_t pwrite(int file, const void *bytes, size_t size, off_t offset) {
  return pwritev(file, &(struct iovec){(void *)bytes, size}, 1, offset);
}

ssize_t pwrite64(int, const void *, size_t, off64_t) __attribute__((alias("pwrite")));

// The simulated disk serves the syncs of this process in their order. The real sync runs during the simulated one.
static int sync_slowly(long call, int file) {
  static pthread_mutex_t lock = PTHREAD_MUTEX_INITIALIZER;
  static uint64_t busy_until;
  uint64_t rate = state->disk_bytes_per_second;
  if (rate == 0) return syscall(call, file);

  uint64_t bytes = atomic_exchange(unsynced_bytes(file), 0);
  struct timespec clock;
  clock_gettime(CLOCK_MONOTONIC, &clock);
  uint64_t now = clock.tv_sec * NANOSECONDS_PER_SECOND + clock.tv_nsec;
  pthread_mutex_lock(&lock);
  busy_until = (busy_until > now ? busy_until : now) + bytes * NANOSECONDS_PER_SECOND / rate;
  struct timespec end = {busy_until / NANOSECONDS_PER_SECOND, busy_until % NANOSECONDS_PER_SECOND};
  pthread_mutex_unlock(&lock);

  int result = syscall(call, file);
  while (clock_nanosleep(CLOCK_MONOTONIC, TIMER_ABSTIME, &end, NULL) == EINTR) continue;
  return result;
}

int fsync(int file) { return sync_slowly(SYS_fsync, file); }
int fdatasync(int file) { return sync_slowly(SYS_fdatasync, file); }
