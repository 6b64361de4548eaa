// SPDX-License-Identifier: Apache-2.0

// Reads, writes and syncs of the kernel's files, on disks that are slow, full, or fail.

#define _GNU_SOURCE
#include "Disks.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/syscall.h>
#include <sys/uio.h>
#include <unistd.h>

static long failed(int error) {
  errno = error;
  return -1;
}

/// Whether a descriptor belongs to a file on the disk. Standard input, output and errors are the director's files.
static bool is_on_disk(int file, struct stat *status) {
  return file > 2 && !ORIGINAL(fstat)(file, status) && S_ISREG(status->st_mode) && status->st_nlink;
}

// MARK: Reading

static bool has_faults(const struct disk *disk) {
  return disk && (disk->settings.delay || disk->settings.read_delay || disk->settings.failing_reads);
}

long read_file(int file, const struct iovec *parts, int count, int64_t offset) {
  struct disk *disk = my_disk();
  struct stat status;
  // Files of /proc take no space on any disk.
  if (UNLIKELY(has_faults(disk)) && is_on_disk(file, &status) && status.st_blocks) {
    wait_for_disk(disk, disk->settings.delay + disk->settings.read_delay);
    if (is_chosen(disk->settings.failing_reads)) return failed(EIO);
  }
  return offset < 0 ? kernel(SYS_readv, file, parts, count) : kernel(SYS_preadv, file, parts, count, offset, 0);
}

EXPORT ssize_t pread64(int file, void *bytes, size_t count, off_t offset) {
  if (offset < 0) return failed(EINVAL);
  return read_file(file, &(struct iovec){bytes, count}, 1, offset);
}
EXPORT ssize_t __pread64_chk(int file, void *bytes, size_t count, off_t offset, size_t size) {
  (void)size;
  return pread64(file, bytes, count, offset);
}
EXPORT ssize_t preadv64(int file, const struct iovec *parts, int count, off_t offset) {
  return offset < 0 ? failed(EINVAL) : read_file(file, parts, count, offset);
}
EXPORT ssize_t preadv64v2(int file, const struct iovec *parts, int count, off_t offset, int flags) {
  // Such a disk has nothing in memory.
  if (flags & RWF_NOWAIT && UNLIKELY(has_faults(my_disk()))) return failed(EAGAIN);
  return kernel(SYS_preadv2, file, parts, count, offset, 0, flags);
}
EXPORT ssize_t pread(int, void *, size_t, off_t) __attribute__((alias("pread64")));
EXPORT ssize_t __pread_chk(int, void *, size_t, off_t, size_t) __attribute__((alias("__pread64_chk")));
EXPORT ssize_t preadv(int, const struct iovec *, int, off_t) __attribute__((alias("preadv64")));
EXPORT ssize_t preadv2(int, const struct iovec *, int, off_t, int) __attribute__((alias("preadv64v2")));

// MARK: Writing

static long write_parts(int file, const struct iovec *parts, int count, int64_t offset) {
  return offset < 0 ? kernel(SYS_writev, file, parts, count) : kernel(SYS_pwritev, file, parts, count, offset, 0);
}

long write_file(int file, const struct iovec *parts, int count, int64_t offset) {
  struct disk *disk = my_disk();
  struct stat status;
  if (!disk || !is_on_disk(file, &status)) return write_parts(file, parts, count, offset);
  if (UNLIKELY(disk->settings.delay)) {
    wait_for_disk(disk, disk->settings.delay);
    ORIGINAL(fstat)(file, &status);
  }
  if (is_chosen(disk->settings.failing_writes)) return failed(EIO);

  long flags = kernel(SYS_fcntl, file, F_GETFL), size = 0;
  int64_t start = offset >= 0 ? offset : flags & O_APPEND ? status.st_size : kernel(SYS_lseek, file, 0, SEEK_CUR);
  for (int i = 0; i < count; i++) size += (long)parts[i].iov_len;
  struct iovec beginning = *parts;
  if (start + size > status.st_size) {
    int64_t growth = start + size - status.st_size, missing = growth - take_space(disk, growth);
    if (UNLIKELY(missing)) {
      // Writes as much as there is room for, but at most the first part.
      if (missing >= size) return failed(ENOSPC);
      size -= missing;
      if (size < (long)beginning.iov_len) beginning.iov_len = (size_t)size;
      parts = &beginning;
      count = 1;
    }
  }
  record((uint64_t)start << 24 ^ (uint64_t)size);
  keep_data(disk, file, &status, start, start + size);
  long written = write_parts(file, parts, count, offset);
  if (flags & O_DSYNC && written > 0) return fdatasync(file) ? -1 : written;
  return written;
}

EXPORT ssize_t pwrite64(int file, const void *bytes, size_t count, off_t offset) {
  if (offset < 0) return failed(EINVAL);
  return write_file(file, &(struct iovec){(void *)bytes, count}, 1, offset);
}
EXPORT ssize_t pwritev64(int file, const struct iovec *parts, int count, off_t offset) {
  return offset < 0 ? failed(EINVAL) : write_file(file, parts, count, offset);
}
EXPORT ssize_t pwrite(int, const void *, size_t, off_t) __attribute__((alias("pwrite64")));
EXPORT ssize_t pwritev(int, const struct iovec *, int, off_t) __attribute__((alias("pwritev64")));

EXPORT int ftruncate64(int file, off_t size) {
  struct disk *disk = my_disk();
  struct stat status;
  if (disk && size >= 0 && is_on_disk(file, &status)) {
    int64_t growth = size - status.st_size;
    if (growth > disk->settings.free_bytes) return (int)failed(ENOSPC);
    take_space(disk, growth);
    keep_rest(disk, file, &status, size);
  }
  return (int)kernel(SYS_ftruncate, file, size);
}
EXPORT int ftruncate(int, off_t) __attribute__((alias("ftruncate64")));

// MARK: Syncing

static int synchronize(int file, long call) {
  struct disk *disk = my_disk();
  struct stat status;
  if (!disk || ORIGINAL(fstat)(file, &status) || !(S_ISDIR(status.st_mode) || is_on_disk(file, &status))) {
    return (int)kernel(call, file);
  }
  // The disk is done at the beginning or at the end, so what changes meanwhile may be on the disk or not.
  bool is_late = random_below(&WORLD->disk_random, 2);
  if (is_late) wait_for_disk(disk, disk->settings.sync_delay);
  bool fails = is_chosen(disk->settings.failing_syncs);
  ORIGINAL(fstat)(file, &status);
  if (!fails && is_chosen(disk->settings.lying_syncs)) LOG("the sync of %d does nothing", file);
  else if (S_ISREG(status.st_mode)) (fails ? fail_to_sync_data : sync_data)(&status);
  else if (!fails) sync_names(&status);
  if (!is_late) wait_for_disk(disk, disk->settings.sync_delay);
  return fails ? (int)failed(EIO) : 0;
}

EXPORT int fsync(int file) { return synchronize(file, SYS_fsync); }
EXPORT int fdatasync(int file) { return synchronize(file, SYS_fdatasync); }
