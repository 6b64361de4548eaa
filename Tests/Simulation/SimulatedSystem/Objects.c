// SPDX-License-Identifier: Apache-2.0

// Simulated files: what they have in common, and the calls that work on all of them. Files of the kernel pass through.
//
// Each simulated descriptor is also one of the kernel, for /dev/null, so that numbers never clash.

#define _GNU_SOURCE
#include "Disks.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/sockios.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/epoll.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <sys/ioctl.h>
#include <sys/sendfile.h>
#include <sys/syscall.h>
#include <sys/timerfd.h>
#include <sys/uio.h>
#include <unistd.h>

static long failed(int error) {
  errno = error;
  return -1;
}

struct object *object_of(int file) {
  if (UNLIKELY(!is_inside) || file < 0 || file >= FILES_MAX) return NULL;
  uint16_t place = this_process->files[file];
  return place ? &WORLD->objects[place] : NULL;
}

struct object *new_object(enum kind kind) {
  struct object *object = WORLD->free_objects;
  if (object) {
    WORLD->free_objects = object->next;
  } else {
    // The first place stays empty, because 0 stands for no object.
    if (WORLD->object_limit == OBJECTS_MAX - 1) fail("more than %d open files", OBJECTS_MAX);
    object = &WORLD->objects[++WORLD->object_limit];
  }
  memset(object, 0, sizeof *object);
  object->kind = kind;
  object->process = this_process;
  object->in.departure.kind = DEPARTURE;
  object->in.arrival.kind = ARRIVAL;
  object->patience.kind = PATIENCE;
  object->timer.kind = TIMER;
  return object;
}

int open_file(struct object *object, int flags) {
  static int null_file = -1;
  if (null_file < 0) {
    int file = (int)kernel(SYS_openat, AT_FDCWD, "/dev/null", O_RDWR | O_CLOEXEC, 0);
    null_file = (int)kernel(SYS_fcntl, file, F_DUPFD_CLOEXEC, FILES_MAX - 1);
    if (null_file < 0) null_file = file;
    else kernel(SYS_close, file);
  }
  int file = (int)kernel(SYS_fcntl, null_file, F_DUPFD_CLOEXEC, 0);
  if (file >= FILES_MAX) fail("%s has more than %d open files", this_process->name, FILES_MAX);
  if (file < 0) return file;
  if (flags & O_NONBLOCK) object->is_nonblocking = true;
  object->references++;
  this_process->files[file] = (uint16_t)(object - WORLD->objects);
  return file;
}

void release(struct object *object) {
  if (--object->references > 0) return;
  forget_registrations(object);
  if (object->kind == TCP || object->kind == PAIR) close_socket(object);
  if (object->kind == EPOLL) close_epoll(object);
  cancel(&object->in.departure);
  cancel(&object->in.arrival);
  cancel(&object->patience);
  cancel(&object->timer);
  object->kind = FREE;
  object->next = WORLD->free_objects;
  WORLD->free_objects = object;
}

// MARK: Descriptors

EXPORT int close(int file) {
  struct object *object = object_of(file);
  if (object) {
    LOG("close %d", file);
    this_process->files[file] = 0;
    release(object);
  } else if (file >= 0 && file < FILES_MAX) {
    file_locks[file] = 0;
  }
  return (int)kernel(SYS_close, file);
}

static int duplicate(struct object *object, int file) {
  if (file < 0 || !object) return file;
  if (file >= FILES_MAX) fail("%s has more than %d open files", this_process->name, FILES_MAX);
  object->references++;
  this_process->files[file] = (uint16_t)(object - WORLD->objects);
  return file;
}

EXPORT int dup(int file) { return duplicate(object_of(file), (int)kernel(SYS_dup, file)); }

EXPORT int dup3(int file, int other, int flags) {
  struct object *object = object_of(file), *before = object_of(other);
  int result = (int)kernel(SYS_dup3, file, other, flags);
  if (result < 0) return result;
  if (before) {
    this_process->files[other] = 0;
    release(before);
  }
  return duplicate(object, result);
}

EXPORT int dup2(int file, int other) { return file == other ? file : dup3(file, other, 0); }

/// Locks of files belong to the kernel. A thread that waits for one tries again, in the world's time.
static long lock_file(int file, int command, long argument) {
  while (true) {
    long result = kernel(SYS_fcntl, file, command, argument);
    if (result == 0 || (errno != EAGAIN && errno != EACCES)) return result;
    wait_for(this_process, &this_thread->turn, 1, WORLD->now + MILLISECOND, "a locked file");
  }
}

EXPORT int fcntl64(int file, int command, ...) {
  va_list list;
  va_start(list, command);
  long argument = va_arg(list, long);
  va_end(list);
  struct object *object = object_of(file);
  if (!object) {
    if (is_inside && command == F_SETLKW) return (int)lock_file(file, F_SETLK, argument);
    if (is_inside && command == F_OFD_SETLKW) return (int)lock_file(file, F_OFD_SETLK, argument);
    return (int)kernel(SYS_fcntl, file, command, argument);
  }
  switch (command) {
    case F_GETFL: return O_RDWR | (object->is_nonblocking ? O_NONBLOCK : 0);
    case F_SETFL: object->is_nonblocking = argument & O_NONBLOCK; return 0;
    case F_DUPFD: case F_DUPFD_CLOEXEC: return duplicate(object, (int)kernel(SYS_fcntl, file, command, argument));
    default: return (int)kernel(SYS_fcntl, file, command, argument);
  }
}
EXPORT int fcntl(int file, int command, ...) __attribute__((alias("fcntl64")));

uint8_t file_locks[FILES_MAX];

EXPORT int flock(int file, int operation) {
  if (!is_inside) return (int)kernel(SYS_flock, file, operation);
  while (true) {
    int result = (int)kernel(SYS_flock, file, operation | LOCK_NB);
    if (result == 0 && file < FILES_MAX) file_locks[file] = operation & (LOCK_SH | LOCK_EX);
    if (result == 0 || errno != EWOULDBLOCK || operation & LOCK_NB) return result;
    wait_for(this_process, &this_thread->turn, 1, WORLD->now + MILLISECOND, "a locked file");
  }
}

EXPORT int ioctl(int file, unsigned long request, ...) {
  va_list list;
  va_start(list, request);
  void *argument = va_arg(list, void *);
  va_end(list);
  struct object *object = object_of(file);
  if (!object) return (int)kernel(SYS_ioctl, file, request, argument);
  switch (request) {
    case FIONBIO: object->is_nonblocking = *(int *)argument; return 0;
    case FIONREAD: *(int *)argument = (int)(object->in.arrived - object->in.taken); return 0;
    case SIOCOUTQ:
      *(int *)argument = object->peer ? (int)(object->peer->in.written - object->peer->in.arrived) : 0;
      return 0;
    default: return (int)failed(ENOTTY);
  }
}

/// libdispatch reads from this file whether its threads run, to decide whether it needs more of them.
static int open_state_of_thread(int id) {
  for (int32_t i = 0; i < WORLD->thread_limit; i++) {
    const struct thread *thread = &WORLD->threads[i];
    if (thread->state == UNUSED || thread->state == ENDED || thread->id != id) continue;
    char text[80];
    int length = snprintf(text, sizeof text, "%d (%s) %c 1 1 1 0 -1 0\n", id, thread->process->name,
                          thread->state == BLOCKED ? 'S' : 'R');
    int file = (int)kernel(SYS_memfd_create, "stat", 1);
    if (file >= 0) kernel(SYS_pwrite64, file, text, length, 0);
    return file;
  }
  return (int)failed(ENOENT);
}

static int open_path(int directory, const char *path, int flags, mode_t mode) {
  if (is_inside && path && (!strcmp(path, "/dev/urandom") || !strcmp(path, "/dev/random"))) {
    return open_file(new_object(RANDOM_SOURCE), 0);
  }
  int id;
  char rest[8];
  if (is_inside && path && sscanf(path, "/proc/%d/%7s", &id, rest) == 2 && !strcmp(rest, "stat")) {
    return open_state_of_thread(id);
  }
  bool is_new = my_disk() && flags & O_CREAT && kernel(SYS_faccessat, directory, path, F_OK);
  // The former content may come back after a power loss.
  bool is_emptied = my_disk() && flags & O_TRUNC && !is_new;
  int file = (int)kernel(SYS_openat, directory, path, is_emptied ? flags & ~O_TRUNC : flags, mode);
  if (is_inside) LOG("open %s: %d", path, file);
  if (file >= 0 && is_new) note_new_name(directory, path);
  if (file >= 0 && is_emptied) ftruncate(file, 0);
  return file;
}

#define MODE(flags) ({                                                            \
  va_list list;                                                                   \
  va_start(list, flags);                                                          \
  mode_t mode = (flags) & (O_CREAT | O_TMPFILE) ? (mode_t)va_arg(list, int) : 0;  \
  va_end(list);                                                                   \
  mode;                                                                           \
})

EXPORT int open(const char *path, int flags, ...) { return open_path(AT_FDCWD, path, flags, MODE(flags)); }
EXPORT int open64(const char *path, int flags, ...) { return open_path(AT_FDCWD, path, flags, MODE(flags)); }
EXPORT int openat(int at, const char *path, int flags, ...) { return open_path(at, path, flags, MODE(flags)); }
EXPORT int openat64(int at, const char *path, int flags, ...) { return open_path(at, path, flags, MODE(flags)); }

// MARK: Reading and writing

static long take_count(struct object *object, const struct iovec *parts) {
  if (parts->iov_len < sizeof(uint64_t)) return failed(EINVAL);
  while (!object->count) {
    if (object->is_nonblocking) return failed(EAGAIN);
    wait_for(NULL, object, 1, NEVER, "read of a counter");
  }
  *(uint64_t *)parts->iov_base = object->is_semaphore ? 1 : object->count;
  object->count -= object->is_semaphore ? 1 : object->count;
  return sizeof(uint64_t);
}

static long read_object(struct object *object, const struct iovec *parts, int count) {
  switch (object->kind) {
    case TCP: case PAIR: return receive(object, parts, count, 0);
    case EVENT_COUNTER: case CLOCK_TIMER: return take_count(object, parts);
    case RANDOM_SOURCE: {
      long total = 0;
      for (int i = 0; i < count; i++) {
        fill_random(parts[i].iov_base, parts[i].iov_len);
        total += (long)parts[i].iov_len;
      }
      return total;
    }
    default: return failed(EINVAL);
  }
}

static long write_object(struct object *object, const struct iovec *parts, int count) {
  if (object->kind == TCP || object->kind == PAIR) return transmit(object, parts, count, 0);
  if (object->kind != EVENT_COUNTER || parts->iov_len < sizeof(uint64_t)) return failed(EINVAL);
  object->count += *(const uint64_t *)parts->iov_base;
  object_changed(object);
  offer_turn();
  return sizeof(uint64_t);
}

EXPORT ssize_t read(int file, void *bytes, size_t count) {
  struct object *object = object_of(file);
  if (!object) return read_file(file, &(struct iovec){bytes, count}, 1, -1);
  return read_object(object, &(struct iovec){bytes, count}, 1);
}
EXPORT ssize_t __read_chk(int file, void *bytes, size_t count, size_t size) {
  (void)size;
  return read(file, bytes, count);
}
EXPORT ssize_t readv(int file, const struct iovec *parts, int count) {
  struct object *object = object_of(file);
  return object ? read_object(object, parts, count) : read_file(file, parts, count, -1);
}
EXPORT ssize_t write(int file, const void *bytes, size_t count) {
  struct object *object = object_of(file);
  if (!object) return write_file(file, &(struct iovec){(void *)bytes, count}, 1, -1);
  return write_object(object, &(struct iovec){(void *)bytes, count}, 1);
}
EXPORT ssize_t writev(int file, const struct iovec *parts, int count) {
  struct object *object = object_of(file);
  return object ? write_object(object, parts, count) : write_file(file, parts, count, -1);
}

EXPORT ssize_t sendfile64(int to, int from, off_t *offset, size_t count) {
  struct object *object = object_of(to);
  if (!object) return kernel(SYS_sendfile, to, from, offset, count);
  char bytes[1 << 16];
  off_t start = offset ? *offset : (off_t)kernel(SYS_lseek, from, 0, SEEK_CUR);
  long size = kernel(SYS_pread64, from, bytes, count < sizeof bytes ? count : sizeof bytes, start);
  if (size <= 0) return size;
  long sent = transmit(object, &(struct iovec){bytes, (size_t)size}, 1, 0);
  if (sent < 0) return sent;
  if (offset) *offset = start + sent;
  else kernel(SYS_lseek, from, start + sent, SEEK_SET);
  return sent;
}
EXPORT ssize_t sendfile(int to, int from, off_t *offset, size_t count) __attribute__((alias("sendfile64")));

// MARK: Counters and timers

EXPORT int eventfd(unsigned value, int flags) {
  struct object *object = new_object(EVENT_COUNTER);
  object->count = value;
  object->is_semaphore = flags & EFD_SEMAPHORE;
  return open_file(object, flags);
}
EXPORT int eventfd_read(int file, eventfd_t *value) { return read(file, value, sizeof *value) < 0 ? -1 : 0; }
EXPORT int eventfd_write(int file, eventfd_t value) { return write(file, &value, sizeof value) < 0 ? -1 : 0; }

EXPORT int timerfd_create(clockid_t clock, int flags) {
  struct object *object = new_object(CLOCK_TIMER);
  object->timer_clock = clock;
  return open_file(object, flags);
}

EXPORT int timerfd_gettime(int file, struct itimerspec *value) {
  struct object *object = object_of(file);
  if (!object || object->kind != CLOCK_TIMER) return (int)failed(EINVAL);
  int64_t left = object->timer.place ? object->timer.time - WORLD->now : 0;
  if (object->timer.place && left < 1) left = 1;
  value->it_value = (struct timespec){left / SECOND, left % SECOND};
  value->it_interval = (struct timespec){object->interval / SECOND, object->interval % SECOND};
  return 0;
}

EXPORT int timerfd_settime(int file, int flags, const struct itimerspec *value, struct itimerspec *before) {
  struct object *object = object_of(file);
  if (!object || object->kind != CLOCK_TIMER) return (int)failed(EINVAL);
  if (before) timerfd_gettime(file, before);
  object->count = 0;
  object->interval = nanoseconds(&value->it_interval);
  cancel(&object->timer);
  int64_t time = nanoseconds(&value->it_value);
  if (!time) return 0;
  time = flags & TFD_TIMER_ABSTIME ? world_time(object->timer_clock, time) : world_time_after(time);
  if (time != NEVER) plan(&object->timer, time);
  return 0;
}
