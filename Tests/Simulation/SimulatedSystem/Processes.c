// SPDX-License-Identifier: Apache-2.0

// The functions of a director.

#define _GNU_SOURCE
#include "Copies.h"
#include "Disks.h"
#include "Requests.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <linux/futex.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/syscall.h>

struct process *new_process(const char *path, const char *addresses) {
  static int last;
  struct process *process = NULL;
  for (int i = 1; i <= PROCESSES_MAX && !process; i++) {
    struct process *candidate = &WORLD->processes[(last + i) % PROCESSES_MAX];
    if (!candidate->is_used || candidate->is_ended) process = candidate;
  }
  if (!process) fail("more than %d processes", PROCESSES_MAX);
  last = (int)(process - WORLD->processes);
  memset(process, 0, sizeof *process);
  process->is_used = true;
  const char *name = strrchr(path, '/');
  strncpy(process->name, name ? name + 1 : path, sizeof process->name - 1);
  char rest[1024];
  strncpy(rest, addresses ? addresses : "127.0.0.1", sizeof rest - 1);
  rest[sizeof rest - 1] = 0;
  char *state;
  for (char *each = strtok_r(rest, ",", &state); each; each = strtok_r(NULL, ",", &state)) {
    if (process->address_count == ADDRESSES_MAX
        || !parse_address(each, &process->addresses[process->address_count++])) {
      fail("these addresses are invalid, or more than %d: %s", ADDRESSES_MAX, addresses);
    }
  }
  process->anchor = WORLD->now;
  process->uptime = UPTIME_START + WORLD->now;
  process->calendar = CALENDAR_START - UPTIME_START;
  struct thread *thread = new_thread(process);
  process->id = thread->id;
  process->random = mixed(WORLD->seed ^ (uint64_t)process->id << 32);
  make_runnable(thread);
  return process;
}

void end_process(struct process *process, int status) {
  LOG("%s %d ends with status %d", process->name, process->id, status);
  for (int32_t i = 0; i < WORLD->thread_limit; i++) {
    struct thread *thread = &WORLD->threads[i];
    if (thread->process != process || thread->state == UNUSED) continue;
    forget_thread(thread);
    thread->state = UNUSED;
  }
  for (int file = 0; file < FILES_MAX; file++) {
    if (!process->files[file]) continue;
    struct object *object = &WORLD->objects[process->files[file]];
    process->files[file] = 0;
    release(object);
  }
  process->is_ended = true;
  process->status = status;
  wake(NULL, process, 1, INT_MAX);
}

/// The calling thread keeps its turn, so nothing else happens in the world.
static int ask_keeper(enum request request) {
  WORLD->request = request;
  kernel(SYS_kill, WORLD->keeper, SIGUSR1);
  while (atomic_load(&WORLD->request) == request) {
    kernel(SYS_futex, &WORLD->request, FUTEX_WAIT, request, NULL, NULL, 0);
  }
  return WORLD->answer;
}

struct process *process_of(int id) {
  for (int i = 0; i < PROCESSES_MAX; i++) {
    struct process *process = &WORLD->processes[i];
    if (process->is_used && process->id == id) return process;
  }
  fail("no process has the number %d", id);
}

static size_t append(size_t size, const char *text) {
  if (!text) text = "";
  size_t length = strlen(text) + 1;
  if (size + length > REQUEST_MAX) fail("arguments and environment of a process have more than %d bytes", REQUEST_MAX);
  memcpy(WORLD->request_data + size, text, length);
  return size + length;
}

EXPORT int simulated_start(const struct simulated_program *program) {
  struct process *process = new_process(program->path, program->addresses);
  process->disk = disk_at(&process->addresses[0]);
  struct thread *thread = WORLD->threads;
  while (thread->state == UNUSED || thread->process != process) thread++;
  struct request_head head = {.process = (int32_t)(process - WORLD->processes),
                              .thread = (int32_t)(thread - WORLD->threads)};
  size_t size = sizeof head;
  size = append(size, program->path);
  size = append(size, program->directory);
  size = append(size, program->input);
  size = append(size, program->output);
  size = append(size, program->errors);
  for (const char *const *each = program->arguments; *each; each++, head.argument_count++) size = append(size, *each);
  for (const char *const *each = program->environment; each && *each; each++, head.variable_count++) {
    size = append(size, *each);
  }
  memcpy(WORLD->request_data, &head, sizeof head);
  int error = ask_keeper(START);
  if (error) {
    end_process(process, 127 << 8);
    return -error;
  }
  LOG("starts %s %d", process->name, process->id);
  return process->id;
}

EXPORT void simulated_kill(int id) {
  struct process *process = process_of(id);
  if (process->is_ended) return;
  LOG("kills %s %d", process->name, id);
  struct request_head head = {.process = (int32_t)(process - WORLD->processes)};
  memcpy(WORLD->request_data, &head, sizeof head);
  ask_keeper(KILL);
}

EXPORT uint64_t simulated_repeat(uint64_t first_seed, uint64_t count, const char *directory) {
  struct thread *self = me();
  if (NOTE_PLACE(self)) {
    await_turn(self);
    return WORLD->seed;
  }
  struct repetition *repetition = (struct repetition *)WORLD->request_data;
  repetition->first_seed = first_seed;
  repetition->count = count;
  if (!realpath(directory, repetition->directory)) fail("%s: %s", directory, strerror(errno));
  sync_all_data();
  sync_all_names();
  ask_keeper(REPEAT);
  return 0;
}

EXPORT void simulated_signal(int id, int signal) { send_signal(process_of(id), signal); }

EXPORT void simulated_pause(int id) {
  struct process *process = process_of(id);
  if (process->is_paused) return;
  for (int32_t i = 0; i < WORLD->thread_limit; i++) {
    struct thread *thread = &WORLD->threads[i];
    if (thread->process != process || thread->state != RUNNABLE) continue;
    forget_thread(thread);
    thread->state = RUNNABLE;
  }
  process->is_paused = true;
}

EXPORT void simulated_continue(int id) {
  struct process *process = process_of(id);
  if (!process->is_paused) return;
  process->is_paused = false;
  for (int32_t i = 0; i < WORLD->thread_limit; i++) {
    struct thread *thread = &WORLD->threads[i];
    if (thread->process == process && thread->state == RUNNABLE) make_runnable(thread);
  }
}

EXPORT bool simulated_wait(int id, int64_t timeout, int *status) {
  struct process *process = process_of(id);
  int64_t deadline = timeout < 0 ? NEVER : world_time_after(timeout);
  while (!process->is_ended) {
    if (deadline <= WORLD->now) return false;
    wait_for(NULL, process, 1, deadline, "the end of a process");
  }
  if (status) *status = process->status;
  return true;
}

EXPORT int64_t simulated_time(void) { return WORLD->now; }
EXPORT uint64_t simulated_random(void) { return next_random(&WORLD->director_random); }
EXPORT uint64_t simulated_hash(void) { return WORLD->hash; }

static struct link *link_named(const char *from, const char *to) {
  struct address source, target;
  if (!parse_address(from, &source) || !parse_address(to, &target)) fail("invalid address: %s or %s", from, to);
  return link_between(&source, &target);
}

EXPORT struct simulated_link simulated_get_link(const char *from, const char *to) {
  const struct link *link = link_named(from, to);
  return (struct simulated_link){link->delay, link->variance, link->is_cut};
}

EXPORT void simulated_set_link(const char *from, const char *to, struct simulated_link changed) {
  struct link *link = link_named(from, to);
  LOG("link from %s to %s: delay %lld, %s", from, to, (long long)changed.delay, changed.is_cut ? "cut" : "open");
  link->delay = changed.delay;
  link->variance = changed.variance;
  if (changed.is_cut) cut_link(link);
  else heal_link(link);
}

EXPORT bool simulated_reset(const char *one, const char *other) {
  const struct link *link = link_named(one, other);
  struct object *found = NULL;
  uint64_t count = 0;
  for (int32_t i = 1; i <= WORLD->object_limit; i++) {
    struct object *object = &WORLD->objects[i];
    if (object->kind != TCP || object->state != CONNECTED || object->outgoing != link || !object->peer) continue;
    if (!random_below(&WORLD->director_random, ++count)) found = object;
  }
  if (!found) return false;
  break_connection(found->peer, ECONNRESET);
  break_connection(found, ECONNRESET);
  return true;
}

EXPORT int64_t simulated_memory(int id) {
  char path[64], text[4096];
  snprintf(path, sizeof path, "/proc/%d/status", process_of(id)->kernel_id);
  int file = (int)kernel(SYS_openat, AT_FDCWD, path, O_RDONLY | O_CLOEXEC, 0);
  long size = file < 0 ? 0 : kernel(SYS_read, file, text, sizeof text - 1);
  if (file >= 0) kernel(SYS_close, file);
  text[size > 0 ? size : 0] = 0;
  const char *line = strstr(text, "RssAnon:");
  return line ? atoll(line + strlen("RssAnon:")) * 1024 : 0;
}

EXPORT void simulated_set_clock(int id, int64_t offset, int32_t drift) {
  struct process *process = process_of(id);
  process->uptime = uptime_of(process);
  process->anchor = WORLD->now;
  process->drift = drift;
  process->calendar = CALENDAR_START - UPTIME_START + offset;
}
