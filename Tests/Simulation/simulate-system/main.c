// SPDX-License-Identifier: Apache-2.0

// Starts a world. With `--steps FILE` in the place of the director, it performs a list of steps itself. A word `$NAME`
// stands for this variable of the environment.
//
//   include FILE                       performs the steps of a file in the same folder
//   set NAME=VALUE                     for the environment of the processes that start later
//   in DIRECTORY                       where they start, and where their output is
//   start NAME ADDRESSES PROGRAM …     appends its output to NAME.out, and its errors to NAME.err
//   run NAME ADDRESSES PROGRAM …       also waits for its end, which must be a success
//   until NAME TEXT                    waits until it prints the text
//   stop|kill|pause|continue|wait NAME stopped processes, and those that are waited for, must succeed
//   finish NAME                        waits for the end of a process that may fail
//   compare FILES COPY ERRORS          a folder that a client wrote, a copy from the domain, and the client's
//                                      errors: all files that these do not name must be in the copy
//   sleep SECONDS [SECONDS]            or, if the seed wants, up to the second time
//   cut|heal ADDRESS ADDRESS           both directions
//   slow ADDRESS ADDRESS SECONDS       the delay, in both directions
//   reset ADDRESS ADDRESS              one connection, if there is any
//   power-loss NAME                    kills all processes with the same first address; unsynced data may be lost
//   disk ADDRESS free BYTES            the room for files that grow
//   disk ADDRESS delay SECONDS SECONDS of each read or write, and of each sync
//   disk ADDRESS fail READS WRITES SYNCS   one in so many fails; 0 for none
//   disk ADDRESS lie SYNCS             one in so many syncs does nothing
//   flip PATH                          a random bit of a file, or of one below a directory
//   clear DIRECTORY                    loses all files
//   clock NAME SECONDS PPM             moves the calendar clock from the right time, and lets both clocks drift
//   repeat SEED COUNT                  performs the rest for this and the next seeds, each in a copy of the world

#define _GNU_SOURCE
#include "SimulatedSystem.h"

#include <dirent.h>
#include <dlfcn.h>
#include <errno.h>
#include <limits.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/wait.h>
#include <time.h>
#include <unistd.h>

enum { WORDS_MAX = 256, NAMES_MAX = 64 };

static struct {
  char name[64];
  int process;
  /// The size of its output before its last start.
  long former_output;
} names[NAMES_MAX];

static const char *variables[WORDS_MAX] = {"PATH=/usr/bin:/bin"};
static int variable_count = 1;

/// The step that is being performed.
static const char *steps_path;
static int line_number;

static _Noreturn void stop(const char *why, const char *detail) {
  fprintf(stderr, "%s:%d: %s: %s\n", steps_path, line_number, why, detail);
  exit(1);
}

static void print_end(const char *name, const char *suffix) {
  char path[80], text[2000];
  snprintf(path, sizeof path, "%s%s", name, suffix);
  FILE *file = fopen(path, "r");
  if (!file) return;
  if (fseek(file, -(long)sizeof text, SEEK_END)) rewind(file);
  size_t size = fread(text, 1, sizeof text, file);
  fclose(file);
  if (size) fprintf(stderr, "the end of %s:\n%.*s\n", path, (int)size, text);
}

static __typeof__(names[0]) *find(const char *name, bool is_new) {
  for (int i = 0; i < NAMES_MAX; i++) {
    if (!strcmp(names[i].name, name)) return &names[i];
    if (names[i].name[0]) continue;
    if (!is_new) break;
    if (strlen(name) >= sizeof names[i].name) stop("too long", name);
    strcpy(names[i].name, name);
    return &names[i];
  }
  stop("unknown process, or too many", name);
}

static int wait_for_end(const char *name, int process) {
  int status;
  if (!simulated_wait(process, INT64_C(600000000000), &status)) stop("did not end within ten minutes", name);
  return status;
}

static void check_end(const char *name, int process) {
  int status = wait_for_end(name, process);
  if (WIFEXITED(status) && !WEXITSTATUS(status)) return;
  print_end(name, ".out");
  print_end(name, ".err");
  stop("failed", name);
}

static void start(char **words, bool waits) {
  char directory[PATH_MAX], output[PATH_MAX + 80], errors[PATH_MAX + 80];
  if (!words[1] || !words[2] || !words[3]) stop("expected", "NAME ADDRESSES PROGRAM");
  if (!getcwd(directory, sizeof directory)) stop(strerror(errno), "getcwd");
  snprintf(output, sizeof output, "%s/%s.out", directory, words[1]);
  snprintf(errors, sizeof errors, "%s/%s.err", directory, words[1]);
  struct simulated_program program = {
      .path = words[3], .arguments = (const char *const *)words + 3, .environment = variables, .addresses = words[2],
      .directory = directory, .input = "/dev/null", .output = output, .errors = errors};
  struct stat status;
  find(words[1], true)->former_output = stat(output, &status) ? 0 : status.st_size;
  int process = simulated_start(&program);
  if (process < 0) stop(strerror(-process), words[3]);
  find(words[1], true)->process = process;
  if (waits) check_end(words[1], process);
}

static void wait_for_text(const char *name, const char *text) {
  char path[80], content[1 << 16];
  snprintf(path, sizeof path, "%s.out", name);
  for (int i = 0; i < 60000; i++) {
    FILE *file = fopen(path, "r");
    if (file) fseek(file, find(name, false)->former_output, SEEK_SET);
    size_t size = file ? fread(content, 1, sizeof content - 1, file) : 0;
    if (file) fclose(file);
    content[size] = 0;
    if (strstr(content, text)) return;
    if (simulated_wait(find(name, false)->process, 0, NULL)) stop("ended early", name);
    nanosleep(&(struct timespec){0, 1000000}, NULL);
  }
  stop("not seen within a minute", text);
}

static char *read_file(const char *directory, const char *name, size_t *size) {
  char path[PATH_MAX];
  snprintf(path, sizeof path, "%s/%s", directory, name);
  FILE *file = fopen(path, "r");
  if (!file) return NULL;
  char *content = NULL;
  FILE *memory = open_memstream(&content, size);
  if (!memory) stop(strerror(errno), path);
  for (int byte; (byte = getc_unlocked(file)) != EOF;) putc_unlocked(byte, memory);
  fclose(memory);
  fclose(file);
  return content;
}

/// Checks that all files of a folder are in its copy, except those that the errors name.
static void compare(const char *directory, const char *copy, const char *errors_name) {
  size_t size, copied_size, errors_size;
  char *errors = read_file(".", errors_name, &errors_size), message[NAME_MAX + 80];
  const char *copy_name = strrchr(copy, '/');
  DIR *entries = opendir(directory);
  if (!errors || !copy_name || !entries) stop("cannot compare", directory);
  int wrong_count = 0, count = 0;
  for (struct dirent *entry; (entry = readdir(entries));) {
    if (entry->d_name[0] == '.') continue;
    snprintf(message, sizeof message, "%s/%s: ", copy_name, entry->d_name);
    if (strstr(errors, message)) continue;
    char *content = read_file(directory, entry->d_name, &size);
    char *copied = read_file(copy, entry->d_name, &copied_size);
    bool is_equal = content && copied && size == copied_size && !memcmp(content, copied, size);
    if (!is_equal) fprintf(stderr, "%s%s\n", message, copied ? "has other content" : "is lost");
    wrong_count += !is_equal;
    count++;
    free(content);
    free(copied);
  }
  closedir(entries);
  free(errors);
  snprintf(message, sizeof message, "%d of %d", wrong_count, count);
  if (wrong_count) stop("acknowledged files are lost or changed", message);
}

static void set_link(const char *from, const char *to, bool is_cut) {
  if (!from || !to) stop("expected", "ADDRESS ADDRESS");
  struct simulated_link link = simulated_get_link(from, to);
  link.is_cut = is_cut;
  simulated_set_link(from, to, link);
}

static void slow_down(const char *from, const char *to, const char *seconds) {
  struct simulated_link link = simulated_get_link(from, to);
  link.delay = (int64_t)(atof(seconds) * 1e9);
  simulated_set_link(from, to, link);
}

static void set_disk(const char *address, char **words) {
  struct simulated_disk disk = simulated_get_disk(address);
  if (!strcmp(words[0], "free") && words[1]) {
    disk.free_bytes = atoll(words[1]);
  } else if (!strcmp(words[0], "delay") && words[1] && words[2]) {
    disk.delay = (int64_t)(atof(words[1]) * 1e9);
    disk.sync_delay = (int64_t)(atof(words[2]) * 1e9);
  } else if (!strcmp(words[0], "fail") && words[1] && words[2] && words[3]) {
    disk.failing_reads = (uint32_t)atoi(words[1]);
    disk.failing_writes = (uint32_t)atoi(words[2]);
    disk.failing_syncs = (uint32_t)atoi(words[3]);
  } else if (!strcmp(words[0], "lie") && words[1]) {
    disk.lying_syncs = (uint32_t)atoi(words[1]);
  } else {
    stop("expected", "free BYTES, delay SECONDS SECONDS, fail READS WRITES SYNCS, or lie SYNCS");
  }
  simulated_set_disk(address, disk);
}

static void perform_steps(const char *path);

static void include(const char *name) {
  char path[PATH_MAX];
  const char *end = strrchr(steps_path, '/');
  snprintf(path, sizeof path, "%.*s%s", end ? (int)(end + 1 - steps_path) : 0, steps_path, name);
  const char *former_path = steps_path;
  int former_number = line_number;
  perform_steps(path);
  steps_path = former_path;
  line_number = former_number;
}

static void perform(char **words) {
  const char *step = words[0], *name = words[1];
  if (!name) stop("missing word after", step);
  if (!strcmp(step, "include")) include(name);
  else if (!strcmp(step, "set")) variables[variable_count++] = strdup(name);
  else if (!strcmp(step, "in") && chdir(name)) stop(strerror(errno), name);
  else if (!strcmp(step, "in")) return;
  else if (!strcmp(step, "start") || !strcmp(step, "run")) start(words, !strcmp(step, "run"));
  else if (!strcmp(step, "until") && words[2]) wait_for_text(name, words[2]);
  else if (!strcmp(step, "sleep")) {
    double seconds = atof(name), rest = words[2] ? atof(words[2]) - seconds : 0;
    if (rest > 0) seconds += rest * (double)(simulated_random() >> 11) * 0x1p-53;
    nanosleep(&(struct timespec){(time_t)seconds, (long)((seconds - (double)(time_t)seconds) * 1e9)}, NULL);
  } else if (!strcmp(step, "slow") && words[2] && words[3]) {
    slow_down(name, words[2], words[3]);
    slow_down(words[2], name, words[3]);
  } else if (!strcmp(step, "reset") && words[2]) {
    simulated_reset(name, words[2]);
  } else if (!strcmp(step, "disk") && words[2]) {
    set_disk(name, words + 2);
  } else if (!strcmp(step, "compare") && words[2] && words[3]) {
    compare(name, words[2], words[3]);
  } else if (!strcmp(step, "flip")) {
    if (!simulated_flip_bit(name)) stop("no data in", name);
  } else if (!strcmp(step, "clear")) {
    simulated_clear(name);
  } else if (!strcmp(step, "clock") && words[2] && words[3]) {
    simulated_set_clock(find(name, false)->process, (int64_t)(atof(words[2]) * 1e9), atoi(words[3]) * 1000);
  } else if (!strcmp(step, "repeat") && words[2]) {
    if (!simulated_repeat(strtoull(name, NULL, 0), strtoull(words[2], NULL, 0), ".")) exit(0);
  } else if (!strcmp(step, "cut") || !strcmp(step, "heal")) {
    set_link(name, words[2], *step == 'c');
    set_link(words[2], name, *step == 'c');
  } else {
    int process = find(name, false)->process;
    if (!strcmp(step, "kill")) simulated_kill(process);
    else if (!strcmp(step, "power-loss")) simulated_power_loss(process);
    else if (!strcmp(step, "pause")) simulated_pause(process);
    else if (!strcmp(step, "continue")) simulated_continue(process);
    else if (!strcmp(step, "wait")) check_end(name, process);
    else if (!strcmp(step, "finish")) wait_for_end(name, process);
    else if (!strcmp(step, "stop")) simulated_signal(process, SIGTERM), check_end(name, process);
    else stop("unknown step", step);
  }
}

static const char *value_of(const char *word) {
  if (*word != '$') return word;
  const char *value = getenv(word + 1);
  if (!value) stop("not in the environment", word);
  return value;
}

static void perform_steps(const char *path) {
  // Read at once, because copies of this process would share the place in an open file.
  enum { STEPS_SIZE = 1 << 16 };
  char *text = calloc(1, STEPS_SIZE), *rest = text;
  FILE *file = fopen(path, "r");
  if (!file || !text) stop(strerror(errno), path);
  fread(text, 1, STEPS_SIZE - 1, file);
  fclose(file);
  steps_path = path;
  line_number = 0;
  for (char *line; (line = strsep(&rest, "\n"));) {
    line_number++;
    char *words[WORDS_MAX + 1], *state;
    int count = 0;
    for (char *word = strtok_r(line, " ", &state); word && count < WORDS_MAX; word = strtok_r(NULL, " ", &state)) {
      words[count++] = word;
    }
    words[count] = NULL;
    if (!count || words[0][0] == '#') continue;
    for (int i = 0; i < count; i++) words[i] = (char *)value_of(words[i]);
    perform(words);
  }
  free(text);
}

/// Opens the library next to this program. It is not linked, because it replaces functions of the C library.
static int create_world(int count, char **arguments) {
  static char path[PATH_MAX];
  if (readlink("/proc/self/exe", path, sizeof path - 1) < 0) return 70;
  char *name = strrchr(path, '/') + 1;
  snprintf(name, (size_t)(path + sizeof path - name), "libSimulatedSystem.so");
  void *library = dlopen(path, RTLD_NOW | RTLD_GLOBAL);
  int (*start)(int count, char **arguments) = library ? (int (*)(int, char **))dlsym(library, "simulated_main") : NULL;
  if (start) return start(count, arguments);
  fprintf(stderr, "%s\n", dlerror());
  return 70;
}

int main(int count, char **arguments) {
  if (getenv("SIMULATED_SYSTEM")) {
    if (count != 3) return 64;
    steps_path = arguments[2];
    perform_steps(arguments[2]);
    return 0;
  }
  // `--steps FILE` at the end stands for this program, inside of the world.
  if (count > 2 && !strcmp(arguments[count - 2], "--steps")) {
    char **longer = malloc((size_t)(count + 2) * sizeof *longer);
    static char self[PATH_MAX];
    if (!longer || readlink("/proc/self/exe", self, sizeof self - 1) < 0) return 70;
    memcpy(longer, arguments, (size_t)(count - 2) * sizeof *longer);
    longer[count - 2] = self;
    longer[count - 1] = arguments[count - 2];
    longer[count] = arguments[count - 1];
    longer[count + 1] = NULL;
    return create_world(count + 1, longer);
  }
  return create_world(count, arguments);
}
