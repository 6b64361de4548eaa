// SPDX-License-Identifier: Apache-2.0

// Files are those of the kernel, except for what differs from run to run: times, and the space on the disk. Reserved
// space takes no memory, so that worlds begin quickly and can be copied.

#define _GNU_SOURCE
#include "Disks.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { BLOCK_SIZE = 4096 };
/// Each disk has 100 GiB.
static const uint64_t block_count = UINT64_C(100) << 30 >> 12;

static uint64_t free_count(void) {
  const struct disk *disk = my_disk();
  return disk ? (uint64_t)disk->settings.free_bytes / BLOCK_SIZE : block_count;
}

/// Files that were changed in the world have the time of its beginning, unless a program has set another one.
static void hide_present(struct timespec *time) {
  if (time->tv_sec < WORLD->real_start || time->tv_sec >= CALENDAR_START / SECOND) return;
  *time = (struct timespec){CALENDAR_START / SECOND, 0};
}

/// Gives a file that was copied with the world the inode of its original. SQLite would otherwise take the connections
/// that it opens later for those of another database, which do not see the changes of the first ones.
static void hide_copy(struct stat *status) {
  for (int32_t i = 0; i < WORLD->copied_file_count; i++) {
    if (WORLD->copied_files[i].inode != status->st_ino) continue;
    status->st_ino = WORLD->copied_files[i].original;
    return;
  }
}

static int changed(int result, struct stat *status) {
  if (result || !is_inside) return result;
  hide_copy(status);
  hide_present(&status->st_atim);
  hide_present(&status->st_mtim);
  hide_present(&status->st_ctim);
  blkcnt_t blocks = (status->st_size + 511) / 512;
  if (S_ISREG(status->st_mode) && status->st_blocks < blocks) status->st_blocks = blocks;
  return 0;
}

static int reserve(int file, off_t offset, off_t size) {
  struct stat status;
  if (offset < 0 || size <= 0) return EINVAL;
  if (ORIGINAL(fstat)(file, &status)) return errno;
  return offset + size <= status.st_size || !ftruncate(file, offset + size) ? 0 : errno;
}

EXPORT int posix_fallocate(int file, off_t offset, off_t size) {
  return is_inside ? reserve(file, offset, size) : ORIGINAL(posix_fallocate)(file, offset, size);
}
EXPORT int fallocate(int file, int mode, off_t offset, off_t size) {
  struct stat status;
  if (my_disk() && mode & FALLOC_FL_PUNCH_HOLE && !ORIGINAL(fstat)(file, &status) && status.st_nlink) {
    keep_data(my_disk(), file, &status, offset, offset + size);
  }
  if (!is_inside || mode & ~FALLOC_FL_KEEP_SIZE) return (int)kernel(SYS_fallocate, file, mode, offset, size);
  int error = mode ? 0 : reserve(file, offset, size);
  if (error) errno = error;
  return error ? -1 : 0;
}
EXPORT int posix_fallocate64(int, off64_t, off64_t) __attribute__((alias("posix_fallocate")));
EXPORT int fallocate64(int, int, off64_t, off64_t) __attribute__((alias("fallocate")));

EXPORT int fstatat(int directory, const char *restrict path, struct stat *restrict status, int flags) {
  return changed(ORIGINAL(fstatat)(directory, path, status, flags), status);
}
EXPORT int stat(const char *restrict path, struct stat *restrict status) {
  return fstatat(AT_FDCWD, path, status, 0);
}
EXPORT int lstat(const char *restrict path, struct stat *restrict status) {
  return fstatat(AT_FDCWD, path, status, AT_SYMLINK_NOFOLLOW);
}
EXPORT int fstat(int file, struct stat *status) {
  int result = changed(ORIGINAL(fstat)(file, status), status);
  const struct object *object = object_of(file);
  if (object && !result) status->st_mode = (object->kind == TCP || object->kind == PAIR ? S_IFSOCK : S_IFREG) | 0600;
  return result;
}
EXPORT int fstatat64(int, const char *restrict, struct stat64 *restrict, int) __attribute__((alias("fstatat")));
EXPORT int stat64(const char *restrict, struct stat64 *restrict) __attribute__((alias("stat")));
EXPORT int lstat64(const char *restrict, struct stat64 *restrict) __attribute__((alias("lstat")));
EXPORT int fstat64(int, struct stat64 *) __attribute__((alias("fstat")));

static int sized(int result, struct statvfs *status) {
  if (result || !is_inside) return result;
  status->f_bsize = status->f_frsize = BLOCK_SIZE;
  status->f_blocks = block_count;
  status->f_bfree = status->f_bavail = free_count();
  status->f_files = status->f_ffree = status->f_favail = block_count;
  return 0;
}

EXPORT int statvfs(const char *restrict path, struct statvfs *restrict status) {
  return sized(ORIGINAL(statvfs)(path, status), status);
}
EXPORT int fstatvfs(int file, struct statvfs *status) { return sized(ORIGINAL(fstatvfs)(file, status), status); }
EXPORT int statvfs64(const char *restrict, struct statvfs64 *restrict) __attribute__((alias("statvfs")));
EXPORT int fstatvfs64(int, struct statvfs64 *) __attribute__((alias("fstatvfs")));

static int sized_too(int result, struct statfs *status) {
  if (result || !is_inside) return result;
  status->f_bsize = status->f_frsize = BLOCK_SIZE;
  status->f_blocks = block_count;
  status->f_bfree = status->f_bavail = free_count();
  status->f_files = status->f_ffree = block_count;
  return 0;
}

EXPORT int statfs(const char *path, struct statfs *status) { return sized_too(ORIGINAL(statfs)(path, status), status); }
EXPORT int fstatfs(int file, struct statfs *status) { return sized_too(ORIGINAL(fstatfs)(file, status), status); }
EXPORT int statfs64(const char *, struct statfs64 *) __attribute__((alias("statfs")));
EXPORT int fstatfs64(int, struct statfs64 *) __attribute__((alias("fstatfs")));
