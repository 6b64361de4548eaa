// SPDX-License-Identifier: Apache-2.0

// The keeper creates a world, and is the parent of its processes. It is outside: it touches the world only when the
// thread that has the turn waits for it, or is dead.

#define _GNU_SOURCE
#include "Copies.h"
#include "Disks.h"
#include "Requests.h"

#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <getopt.h>
#include <limits.h>
#include <linux/futex.h>
#include <sched.h>
#include <spawn.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <sys/personality.h>
#include <sys/prctl.h>
#include <sys/resource.h>
#include <sys/syscall.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { FAILED = 70, PATIENCE_SECONDS = 30, WORDS_MAX = 1024 };

/// The end of each process, which counts when it is the process's turn.
static struct {
  bool is_gone;
  int status;
} ends[PROCESSES_MAX];

static struct process *director;

/// While a copy of a world runs, where to continue when it ends.
static jmp_buf *after_copy;
static int failure_count;
static volatile bool is_interrupted;

static bool is_alive(int place) {
  const struct process *process = &WORLD->processes[place];
  return process->is_used && !process->is_ended && !ends[place].is_gone;
}

static double processor_time(void) {
  struct rusage usage;
  getrusage(RUSAGE_CHILDREN, &usage);
  return (double)(usage.ru_utime.tv_sec + usage.ru_stime.tv_sec)
      + (double)(usage.ru_utime.tv_usec + usage.ru_stime.tv_usec) / 1e6;
}

static _Noreturn void end_world(int status) {
  static double counted;
  for (int i = 0; i < PROCESSES_MAX; i++) {
    if (is_alive(i)) kernel(SYS_kill, WORLD->processes[i].kernel_id, SIGKILL);
  }
  for (int i = 0; i < PROCESSES_MAX; i++) {
    if (is_alive(i)) waitpid(WORLD->processes[i].kernel_id, NULL, 0);
  }
  char kept_files[64];
  kept_files_directory(kept_files);
  remove_directory(kept_files);
  double time = processor_time();
  fprintf(stderr,
          "seed %llu: hash %016llx, %.3f s, %llu turns, %llu switches, %llu KiB sent, %.3f s of the processor\n",
          (unsigned long long)WORLD->seed, (unsigned long long)WORLD->hash, (double)WORLD->now / SECOND,
          (unsigned long long)WORLD->switches, (unsigned long long)WORLD->wakes,
          (unsigned long long)WORLD->bytes / 1024, time - counted);
  counted = time;
  if (after_copy) longjmp(*after_copy, status + 1);
  exit(status ? status : failure_count ? FAILED : 0);
}

/// Prints what each thread does, and ends the world.
void report_failure(const char *why) {
  fprintf(stderr, "simulation: %s, after %.6f s\n", why, (double)WORLD->now / SECOND);
  const struct thread *running = WORLD->running;
  if (running) fprintf(stderr, "running: %s, thread %d %s\n", running->process->name, running->id, running->name);
  describe_threads();
  for (int i = 0; i < WORLD->thread_limit; i++) {
    const struct thread *thread = &WORLD->threads[i];
    if (thread->state == UNUSED || !thread->kernel_id || ends[thread->process - WORLD->processes].is_gone) continue;
    kernel(SYS_tgkill, thread->process->kernel_id, thread->kernel_id, SIGURG);
    kernel(SYS_nanosleep, &(struct timespec){0, 20 * MILLISECOND}, NULL);
  }
  end_world(FAILED);
}

static int start_process(void) {
  struct request_head head;
  memcpy(&head, WORLD->request_data, sizeof head);
  const char *text = WORLD->request_data + sizeof head;
  const char *words[5];
  for (int i = 0; i < 5; i++, text += strlen(text) + 1) words[i] = text;
  if (head.argument_count + head.variable_count > WORDS_MAX) return E2BIG;
  char *arguments[WORDS_MAX + 1], *environment[WORDS_MAX + 16];
  int count = 0;
  for (; count < head.argument_count; count++, text += strlen(text) + 1) arguments[count] = (char *)text;
  arguments[count] = NULL;
  for (count = 0; count < head.variable_count; count++, text += strlen(text) + 1) environment[count] = (char *)text;
  Dl_info library;
  dladdr((void *)simulated_main, &library);
  char preload[PATH_MAX + 32], place[64];
  snprintf(preload, sizeof preload, "LD_PRELOAD=%s", library.dli_fname);
  snprintf(place, sizeof place, "SIMULATED_SYSTEM=%04d:%04d", head.process, head.thread);
  environment[count++] = preload;
  environment[count++] = place;
  environment[count++] = "SWIFT_DETERMINISTIC_HASHING=1";
  environment[count++] = "GLIBC_TUNABLES=glibc.malloc.arena_max=1";
  // Without the processor's random numbers: RDRAND, and RDSEED.
  environment[count++] = "OPENSSL_ia32cap=~0x4000000000000000:~0x40000";
  environment[count++] = "TZ=UTC";
  environment[count] = NULL;

  posix_spawn_file_actions_t actions;
  posix_spawn_file_actions_init(&actions);
  if (*words[1]) posix_spawn_file_actions_addchdir_np(&actions, words[1]);
  const int flags = O_WRONLY | O_CREAT | O_APPEND;
  if (*words[2]) posix_spawn_file_actions_addopen(&actions, 0, words[2], O_RDONLY, 0);
  if (*words[3]) posix_spawn_file_actions_addopen(&actions, 1, words[3], flags, 0600);
  if (*words[4]) posix_spawn_file_actions_addopen(&actions, 2, words[4], flags, 0600);
  posix_spawnattr_t attributes;
  posix_spawnattr_init(&attributes);
  sigset_t none;
  sigemptyset(&none);
  posix_spawnattr_setsigmask(&attributes, &none);
  // A group of its own, so that Ctrl-C reaches only the keeper.
  posix_spawnattr_setflags(&attributes, POSIX_SPAWN_SETSIGMASK | POSIX_SPAWN_SETPGROUP);
  pid_t id = 0;
  int error = posix_spawn(&id, words[0], &actions, &attributes, arguments, environment);
  posix_spawn_file_actions_destroy(&actions);
  posix_spawnattr_destroy(&attributes);
  WORLD->processes[head.process].kernel_id = id;
  ends[head.process].is_gone = false;
  return error;
}

static void map_world(int file) {
  if (mmap(WORLD, sizeof(struct world), PROT_READ | PROT_WRITE, MAP_SHARED | MAP_FIXED, file, 0) == WORLD) return;
  perror("simulation: cannot map the world");
  exit(FAILED);
}

static void set_seed(uint64_t seed) {
  WORLD->seed = seed;
  WORLD->order_random = mixed(seed + 1);
  WORLD->network_random = mixed(seed + 2);
  WORLD->director_random = mixed(seed + 3);
  WORLD->disk_random = mixed(seed + 4);
  WORLD->hash = mixed(seed);
}

static _Noreturn void watch(void);

/// Gives the turn to the director in a copy of the present world.
static _Noreturn void run_copy(uint64_t seed, int original, jmp_buf *end) {
  int file = memfd_create("world", 0);
  if (file < 0 || !copy_bytes(original, file) || dup2(file, WORLD_FILE) < 0) fail("cannot copy the world");
  close(file);
  int32_t reapers[PROCESSES_MAX], count = 0;
  for (int i = 0; i < PROCESSES_MAX; i++) {
    reapers[i] = is_alive(i) ? WORLD->processes[i].reaper_id : 0;
    if (is_alive(i) && !reapers[i]) fail("%s has not started yet", WORLD->processes[i].name);
  }
  map_world(WORLD_FILE);
  // From here on, a failure ends only the copy.
  after_copy = end;
  for (int i = 0; i < PROCESSES_MAX; i++) {
    if (!reapers[i]) continue;
    count++;
    kernel(SYS_tgkill, WORLD->processes[i].kernel_id, reapers[i], SIGPROF);
    WORLD->processes[i].random = mixed(WORLD->processes[i].random ^ seed);
  }
  for (uint32_t arrived; (arrived = atomic_load(&WORLD->copied_count)) < (uint32_t)count;) {
    kernel(SYS_futex, &WORLD->copied_count, FUTEX_WAIT, arrived, NULL, NULL, 0);
  }
  set_seed(seed);
  // In some worlds, threads are seldom interrupted, as on a machine with many cores. These worlds are faster, too.
  WORLD->preemption <<= 2 * (mixed(seed + 5) % 4);
  atomic_store(&WORLD->request, NOTHING);
  atomic_store(&WORLD->running->turn, 1);
  kernel(SYS_futex, &WORLD->running->turn, FUTEX_WAKE, 1, NULL, NULL, 0);
  watch();
}

static void repeat_world(void) {
  struct repetition repetition;
  memcpy(&repetition, WORLD->request_data, sizeof repetition);
  char copy[PATH_MAX + 32], kept[PATH_MAX + 32];
  snprintf(copy, sizeof copy, "%s%s", repetition.directory, COPY_SUFFIX);
  int original = dup(WORLD_FILE);
  static __typeof__(ends[0]) original_ends[PROCESSES_MAX];
  memcpy(original_ends, ends, sizeof ends);
  for (volatile uint64_t i = 0; i < repetition.count && !is_interrupted; i++) {
    uint64_t seed = repetition.first_seed + i;
    remove_directory(copy);
    if (!copy_directory(repetition.directory, copy)) fail("cannot copy %s", repetition.directory);
    jmp_buf end;
    int result = setjmp(end);
    if (!result) run_copy(seed, original, &end);
    after_copy = NULL;
    const bool is_enough = result == SIMULATED_ENOUGH + 1;
    if (result > 1 && !is_enough) {
      failure_count++;
      snprintf(kept, sizeof kept, "%s.seed-%llu", repetition.directory, (unsigned long long)seed);
      remove_directory(kept);
      rename(copy, kept);
    }
    memcpy(ends, original_ends, sizeof ends);
    dup2(original, WORLD_FILE);
    map_world(WORLD_FILE);
    if (is_enough) break;
  }
  remove_directory(copy);
  close(original);
  if (is_interrupted) end_world(FAILED);
}

static void answer_request(void) {
  struct request_head head;
  memcpy(&head, WORLD->request_data, sizeof head);
  switch ((enum request)atomic_load(&WORLD->request)) {
    case NOTHING: return;
    case START: WORLD->answer = start_process(); break;
    case KILL: {
      struct process *process = &WORLD->processes[head.process];
      int status = ends[head.process].status;
      // The id of a process that is gone may belong to another program by now.
      if (!ends[head.process].is_gone) {
        kernel(SYS_kill, process->kernel_id, SIGKILL);
        waitpid(process->kernel_id, &status, 0);
      }
      ends[head.process].is_gone = true;
      end_process(process, status);
      WORLD->answer = 0;
      break;
    }
    case REPEAT: repeat_world();
  }
  atomic_store(&WORLD->request, NOTHING);
  kernel(SYS_futex, &WORLD->request, FUTEX_WAKE, 1, NULL, NULL, 0);
}

static void note_ends(void) {
  int status;
  pid_t id;
  while ((id = waitpid(-1, &status, WNOHANG)) > 0) {
    for (int i = 0; i < PROCESSES_MAX; i++) {
      if (WORLD->processes[i].kernel_id != id || WORLD->processes[i].is_ended) continue;
      ends[i].is_gone = true;
      ends[i].status = status;
    }
  }
  const struct thread *running = WORLD->running;
  if (!running) return;
  struct process *process = running->process;
  long place = process - WORLD->processes;
  if (!ends[place].is_gone) return;
  if (process == director) {
    status = ends[place].status;
    end_world(WIFEXITED(status) ? WEXITSTATUS(status) : FAILED);
  }
  end_process(process, ends[place].status);
  pass_turn();
}

static _Noreturn void watch(void) {
  sigset_t signals;
  sigemptyset(&signals);
  const int numbers[] = {SIGCHLD, SIGUSR1, SIGINT, SIGTERM};
  for (size_t i = 0; i < sizeof numbers / sizeof *numbers; i++) sigaddset(&signals, numbers[i]);
  uint64_t seen = 0;
  int seconds = 0;
  while (true) {
    int number = sigtimedwait(&signals, NULL, &(struct timespec){1, 0});
    is_interrupted |= number == SIGINT || number == SIGTERM;
    if (is_interrupted) report_failure("it was interrupted");
    if (WORLD->has_failed) report_failure(WORLD->failure);
    answer_request();
    note_ends();
    if (number >= 0 && number != SIGCHLD) continue;
    if (WORLD->switches != seen) seconds = 0;
    else if (number < 0 && ++seconds == PATIENCE_SECONDS) report_failure("a thread does not give up its turn");
    seen = WORLD->switches;
  }
}

static void create_world(uint64_t seed, uint32_t preemption, const char *log) {
  int file = memfd_create("world", 0);
  if (file < 0 || ftruncate(file, sizeof(struct world)) || dup2(file, WORLD_FILE) < 0) {
    perror("simulation: cannot create a world");
    exit(FAILED);
  }
  close(file);
  map_world(WORLD_FILE);
  if (log) {
    file = open(log, O_WRONLY | O_CREAT | O_TRUNC | O_APPEND, 0600);
    if (file < 0 || dup2(file, LOG_FILE) < 0) {
      perror(log);
      exit(FAILED);
    }
    close(file);
  }
  WORLD->is_logged = log;
  set_seed(seed);
  WORLD->preemption = preemption;
  WORLD->last_id = 99;
  WORLD->keeper = getpid();
  WORLD->real_start = time(NULL);
}

static _Noreturn void explain(void) {
  fprintf(stderr, "usage: simulate-system [--seed N] [--log FILE] [--preemption N] [--core N] DIRECTOR [ARGUMENTS]\n");
  exit(64);
}

EXPORT int simulated_main(int count, char **arguments) {
  const struct option options[] = {{"seed", required_argument, NULL, 's'}, {"log", required_argument, NULL, 'l'},
                                   {"preemption", required_argument, NULL, 'p'}, {"core", required_argument, NULL, 'c'},
                                   {NULL, 0, NULL, 0}};
  uint64_t seed = 1;
  uint32_t preemption = 64;
  const char *log = NULL;
  int core = sched_getcpu(), option;
  while ((option = getopt_long(count, arguments, "+", options, NULL)) != -1) {
    switch (option) {
      case 's': seed = strtoull(optarg, NULL, 0); break;
      case 'l': log = optarg; break;
      case 'p': preemption = (uint32_t)strtoul(optarg, NULL, 0); break;
      case 'c': core = atoi(optarg); break;
      default: explain();
    }
  }
  if (optind == count) explain();
  sigset_t all;
  sigfillset(&all);
  sigprocmask(SIG_SETMASK, &all, NULL);
  // End the world when the parent ends, even by SIGKILL. The kernel also sends the signal when only the thread that
  // started this process ends, so that thread must wait for it.
  pid_t parent = (pid_t)kernel(SYS_getppid);
  if (prctl(PR_SET_PDEATHSIG, SIGTERM) || kernel(SYS_getppid) != parent) exit(FAILED);
  if (personality(ADDR_NO_RANDOMIZE) < 0) {
    // The default profile of Docker forbids it.
    perror("simulation: cannot switch off the randomisation of addresses, so that no run could be repeated");
    exit(FAILED);
  }
  cpu_set_t cores;
  CPU_ZERO(&cores);
  CPU_SET(core, &cores);
  sched_setaffinity(0, sizeof cores, &cores);
  create_world(seed, preemption, log);

  director = new_process(arguments[optind], NULL);
  size_t size = sizeof(struct request_head);
  const char *const words[5] = {arguments[optind], "", "", "", ""};
  struct request_head head = {.process = (int32_t)(director - WORLD->processes)};
  for (int i = 0; i < 5; i++) size += strlen(strcpy(WORLD->request_data + size, words[i])) + 1;
  for (int i = optind; i < count; i++, head.argument_count++) {
    size += strlen(strcpy(WORLD->request_data + size, arguments[i])) + 1;
  }
  for (char **each = environ; *each; each++) {
    if (!strncmp(*each, "LD_PRELOAD=", 11)) continue;
    size += strlen(strcpy(WORLD->request_data + size, *each)) + 1;
    head.variable_count++;
  }
  memcpy(WORLD->request_data, &head, sizeof head);
  int error = start_process();
  if (error) {
    fprintf(stderr, "simulation: cannot start %s: %s\n", arguments[optind], strerror(error));
    return FAILED;
  }
  pass_turn();
  watch();
}
