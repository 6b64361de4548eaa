// SPDX-License-Identifier: Apache-2.0

// Names that were created, changed or removed in a directory which was not synced since. A power loss undoes some of
// these changes. Removed files are kept until then in a directory beside the world.

#define _GNU_SOURCE
#include "Copies.h"
#include "Disks.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/syscall.h>
#include <unistd.h>

/// A name, and the directory that contains it.
struct place {
  struct stat directory;
  char path[PATH_SIZE];
};

static bool find_place(int at, const char *path, struct place *place) {
  size_t length = strlen(path);
  while (length > 1 && path[length - 1] == '/') length--;
  const char *slash = memrchr(path, '/', length);
  char text[PATH_SIZE];
  if (length >= PATH_SIZE) fail("this path has more than %d bytes: %s", PATH_SIZE, path);
  snprintf(text, sizeof text, "%.*s", slash ? (int)(slash - path + 1) : 1, slash ? path : ".");
  int directory = (int)kernel(SYS_openat, at, text, O_PATH | O_DIRECTORY | O_CLOEXEC, 0);
  if (directory < 0) return false;
  char link[64];
  snprintf(link, sizeof link, "/proc/self/fd/%d", directory);
  long size = kernel(SYS_readlinkat, AT_FDCWD, link, place->path, PATH_SIZE);
  bool is_found = size > 0 && !ORIGINAL(fstat)(directory, &place->directory);
  kernel(SYS_close, directory);
  if (!is_found) return false;
  const char *name = slash ? slash + 1 : path;
  length = (size_t)(path + length - name);
  if ((size_t)size + length + 2 > PATH_SIZE) fail("the path of %s has more than %d bytes", path, PATH_SIZE);
  snprintf(place->path + size, PATH_SIZE - (size_t)size, "/%.*s", (int)length, name);
  return true;
}

bool replace_start(char path[PATH_SIZE], const char *from, const char *to) {
  size_t length = strlen(from);
  if (strncmp(path, from, length) || (path[length] && path[length] != '/')) return false;
  char result[PATH_SIZE];
  if (snprintf(result, sizeof result, "%s%s", to, path + length) >= PATH_SIZE) fail("a path is too long: %s", path);
  strcpy(path, result);
  return true;
}

// MARK: Kept files

void kept_files_directory(char path[64]) { snprintf(path, 64, "/dev/shm/simulated-%d", WORLD->keeper); }

static void kept_path(uint32_t number, char path[PATH_SIZE]) {
  kept_files_directory(path);
  snprintf(path + strlen(path), 16, "/%u", number);
}

static long move(const char *from, const char *to) {
  long result = kernel(SYS_renameat2, AT_FDCWD, from, AT_FDCWD, to, 0);
  if (!result) move_data(from, to);
  return result;
}

/// Moves a file away instead of removing it.
///
/// - Returns: its number; 0 if that is not possible, because it is on another filesystem of the kernel.
static uint32_t keep_file(const char *path) {
  char kept[PATH_SIZE], directory[64];
  kept_path(++WORLD->kept_name_count, kept);
  long result = move(path, kept);
  if (result && errno == ENOENT) {
    kept_files_directory(directory);
    kernel(SYS_mkdirat, AT_FDCWD, directory, 0700);
    result = move(path, kept);
  }
  return result ? 0 : WORLD->kept_name_count;
}

static void restore_file(uint32_t number, const char *path) {
  char kept[PATH_SIZE];
  kept_path(number, kept);
  move(kept, path);
}

static void forget_file(uint32_t number) {
  if (!number) return;
  char kept[PATH_SIZE];
  kept_path(number, kept);
  kernel(SYS_unlinkat, AT_FDCWD, kept, 0);
  forget_data(kept);
}

// MARK: Changes

/// Makes a change durable. Older ones below a renamed directory have another path then.
static void settle(int32_t index) {
  const struct changed_name *name = &WORLD->names[index];
  forget_file(name->kept);
  if (name->kind != RENAMED) return;
  size_t length = strlen(name->path);
  for (int32_t i = 0; i < index; i++) {
    struct changed_name *older = &WORLD->names[i];
    if (older->path[length] == '/') replace_start(older->path, name->path, name->new_path);
    if (older->new_path[length] == '/') replace_start(older->new_path, name->path, name->new_path);
  }
}

static void settle_all(bool (*is_settled)(const struct changed_name *, const void *), const void *argument) {
  int32_t count = 0;
  for (int32_t i = 0; i < WORLD->name_count; i++) {
    if (is_settled(&WORLD->names[i], argument)) {
      // The names before this one that stay are at the beginning already.
      if (count != i) WORLD->names[count] = WORLD->names[i];
      settle(count);
    } else {
      if (count != i) WORLD->names[count] = WORLD->names[i];
      count++;
    }
  }
  WORLD->name_count = count;
}

static bool is_any(const struct changed_name *name, const void *argument) { return name || argument; }

static bool is_in(const struct changed_name *name, const void *argument) {
  const struct stat *directory = argument;
  return name->directory == directory->st_ino && name->device == directory->st_dev;
}

static bool is_below(const struct changed_name *name, const void *directory) {
  size_t length = strlen(directory);
  return !strncmp(name->path, directory, length) && name->path[length] == '/';
}

void forget_names(const char *directory) { settle_all(is_below, directory); }
void sync_names(const struct stat *directory) { settle_all(is_in, directory); }
void sync_all_names(void) { settle_all(is_any, NULL); }

static struct changed_name *note(int kind, const struct place *place) {
  if (WORLD->name_count == CHANGED_NAMES_MAX) sync_all_names();
  struct changed_name *name = &WORLD->names[WORLD->name_count++];
  name->kind = kind;
  name->disk = my_disk();
  name->device = place->directory.st_dev;
  name->directory = place->directory.st_ino;
  name->kept = 0;
  name->mode = 0;
  strcpy(name->path, place->path);
  name->new_path[0] = 0;
  return name;
}

void note_new_name(int at, const char *path) {
  struct place place;
  if (find_place(at, path, &place)) note(CREATED, &place);
}

// MARK: Power losses

static bool are_same(const char *one, const char *other) { return *one && !strcmp(one, other); }

/// Whether a newer change that is on the disk needs this one.
static bool is_needed(int32_t index, const bool *is_kept) {
  const struct changed_name *name = &WORLD->names[index];
  for (int32_t i = index + 1; i < WORLD->name_count; i++) {
    const struct changed_name *newer = &WORLD->names[i];
    if (!is_kept[i]) continue;
    if (are_same(name->path, newer->path) || are_same(name->path, newer->new_path)) return true;
    if (are_same(name->new_path, newer->path) || are_same(name->new_path, newer->new_path)) return true;
  }
  return false;
}

static void undo(const struct changed_name *name) {
  LOG("loses the change of %s %s", name->path, name->new_path);
  switch (name->kind) {
    case CREATED: remove_directory(name->path); break;
    case REMOVED: break;
    case RENAMED: move(name->new_path, name->path); break;
    case DIRECTORY_REMOVED: break;
  }
  const char *replaced = name->kind == RENAMED ? name->new_path : name->path;
  if (name->kept) restore_file(name->kept, replaced);
  if (name->mode) kernel(SYS_mkdirat, AT_FDCWD, replaced, name->mode & 07777);
}

static bool is_of(const struct changed_name *name, const void *disk) { return name->disk == disk; }

void lose_names(const struct disk *disk) {
  static bool is_kept[CHANGED_NAMES_MAX];
  memset(is_kept, 0, sizeof is_kept);
  // Many filesystems write changes in their order, and some in any order.
  bool is_ordered = random_below(&WORLD->disk_random, 2);
  int32_t limit = (int32_t)random_below(&WORLD->disk_random, (uint64_t)WORLD->name_count + 1);
  for (int32_t i = WORLD->name_count - 1; i >= 0; i--) {
    if (WORLD->names[i].disk != disk) continue;
    is_kept[i] = is_ordered ? i < limit : random_below(&WORLD->disk_random, 2);
    is_kept[i] |= is_needed(i, is_kept);
    if (is_kept[i]) settle(i);
    else undo(&WORLD->names[i]);
    // Nothing else is left to do for it.
    WORLD->names[i].kept = 0;
    WORLD->names[i].kind = CREATED;
  }
  settle_all(is_of, disk);
}

// MARK: The C library's functions

static int noted(int result, int at, const char *path) {
  if (!result && my_disk()) note_new_name(at, path);
  return result;
}

EXPORT int mkdirat(int at, const char *path, mode_t mode) {
  return noted((int)kernel(SYS_mkdirat, at, path, mode), at, path);
}
EXPORT int mkdir(const char *path, mode_t mode) { return mkdirat(AT_FDCWD, path, mode); }
EXPORT int symlinkat(const char *target, int at, const char *path) {
  return noted((int)kernel(SYS_symlinkat, target, at, path), at, path);
}
EXPORT int symlink(const char *target, const char *path) { return symlinkat(target, AT_FDCWD, path); }
EXPORT int linkat(int from, const char *path, int to, const char *new_path, int flags) {
  return noted((int)kernel(SYS_linkat, from, path, to, new_path, flags), to, new_path);
}
EXPORT int link(const char *path, const char *new_path) { return linkat(AT_FDCWD, path, AT_FDCWD, new_path, 0); }

EXPORT int unlinkat(int at, const char *path, int flags) {
  struct disk *disk = my_disk();
  struct stat status;
  struct place place;
  if (!disk || ORIGINAL(fstatat)(at, path, &status, AT_SYMLINK_NOFOLLOW) || !find_place(at, path, &place)) {
    return (int)kernel(SYS_unlinkat, at, path, flags);
  }
  bool is_directory = S_ISDIR(status.st_mode);
  uint32_t kept = is_directory || flags & AT_REMOVEDIR ? 0 : keep_file(place.path);
  if (!kept && kernel(SYS_unlinkat, at, path, flags)) return -1;
  if (S_ISREG(status.st_mode) && status.st_nlink == 1) take_space(disk, -status.st_size);
  if (!kept && !is_directory) {
    forget_data(place.path);
    return 0;
  }
  struct changed_name *name = note(is_directory ? DIRECTORY_REMOVED : REMOVED, &place);
  name->kept = kept;
  if (is_directory) name->mode = status.st_mode;
  return 0;
}
EXPORT int unlink(const char *path) { return unlinkat(AT_FDCWD, path, 0); }
EXPORT int rmdir(const char *path) { return unlinkat(AT_FDCWD, path, AT_REMOVEDIR); }
EXPORT int remove(const char *path) {
  int result = unlink(path);
  return result && (errno == EISDIR || errno == EPERM) ? rmdir(path) : result;
}

EXPORT int renameat2(int from, const char *path, int to, const char *new_path, unsigned flags) {
  struct disk *disk = my_disk();
  struct place old, new;
  struct stat moved, replaced = {.st_size = 0};
  if (!disk || flags & ~RENAME_NOREPLACE || !find_place(from, path, &old) || !find_place(to, new_path, &new)
      || ORIGINAL(fstatat)(from, path, &moved, AT_SYMLINK_NOFOLLOW)) {
    return (int)kernel(SYS_renameat2, from, path, to, new_path, flags);
  }
  bool is_replaced = !flags && !ORIGINAL(fstatat)(to, new_path, &replaced, AT_SYMLINK_NOFOLLOW);
  if (is_replaced && moved.st_ino == replaced.st_ino && moved.st_dev == replaced.st_dev) return 0;
  bool is_file = is_replaced && !S_ISDIR(moved.st_mode) && !S_ISDIR(replaced.st_mode);
  uint32_t kept = is_file ? keep_file(new.path) : 0;
  if (kernel(SYS_renameat2, from, path, to, new_path, flags)) {
    int error = errno;
    if (kept) restore_file(kept, new.path);
    errno = error;
    return -1;
  }
  move_data(old.path, new.path);
  if (S_ISREG(replaced.st_mode) && replaced.st_nlink == 1) take_space(disk, -replaced.st_size);
  struct changed_name *name = note(RENAMED, &new);
  strcpy(name->path, old.path);
  strcpy(name->new_path, new.path);
  name->kept = kept;
  if (is_replaced && S_ISDIR(replaced.st_mode)) name->mode = replaced.st_mode;
  return 0;
}
EXPORT int renameat(int from, const char *path, int to, const char *new_path) {
  return renameat2(from, path, to, new_path, 0);
}
EXPORT int rename(const char *path, const char *new_path) { return renameat2(AT_FDCWD, path, AT_FDCWD, new_path, 0); }
