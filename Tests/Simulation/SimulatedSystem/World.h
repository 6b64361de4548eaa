// SPDX-License-Identifier: Apache-2.0

/// The state of a world, in memory that all of its processes share, at the same address in each.
///
/// Only the thread whose turn it is reads and writes it. So it needs no locks, and its tables can hold pointers.

#ifndef WORLD_H
#define WORLD_H

#include "include/SimulatedSystem.h"

#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <sys/types.h>

// Programs must find only those functions that replace others.
#pragma GCC visibility push(hidden)
#define EXPORT __attribute__((visibility("default")))
#define LIKELY(x) __builtin_expect(!!(x), 1)
#define UNLIKELY(x) __builtin_expect(!!(x), 0)

enum {
  PROCESSES_MAX = 64,
  THREADS_MAX = 1024,
  OBJECTS_MAX = 2048,
  FILES_MAX = 1024,
  REGISTRATIONS_MAX = 4096,
  EVENTS_MAX = THREADS_MAX + 3 * OBJECTS_MAX,
  LINKS_MAX = 1024,
  UPLINKS_MAX = 256,
  ADDRESSES_MAX = 4,
  SEGMENTS_MAX = 32,
  BUCKETS = 512,
  REQUEST_MAX = 1 << 16,
  BUFFER_SIZE = 1 << 18,
  DISKS_MAX = 256,
  CHANGED_FILES_MAX = 1024,
  CHANGED_PAGES_MAX = 1 << 17,
  KEPT_PAGES_MAX = 1 << 15,
  CHANGED_NAMES_MAX = 2048,
  COPIED_FILES_MAX = 8192,
  PAGE_SIZE = 4096,
  PATH_SIZE = 512,
};

#define NEVER INT64_MAX
#define SECOND INT64_C(1000000000)
#define MILLISECOND INT64_C(1000000)
#define MICROSECOND INT64_C(1000)

/// When a world begins: 2030-01-01 in the calendar, and an hour after its machines have started.
#define CALENDAR_START (INT64_C(1893456000) * SECOND)
#define UPTIME_START (3600 * SECOND)

/// Something that happens at a time. It is a part of a thread or an object.
struct event {
  int64_t time;
  uint64_t order;
  /// The place in the world's heap, plus one; 0 if it is not planned.
  int32_t place;
  enum { TIMEOUT, DEPARTURE, ARRIVAL, TIMER, PATIENCE } kind;
};

enum outcome { WOKEN, TIMED_OUT, INTERRUPTED };

struct thread {
  /// The futex word: 1 when it is this thread's turn.
  _Atomic uint32_t turn;
  enum { UNUSED, RUNNABLE, RUNNING, BLOCKED, ENDED } state;
  struct process *process;
  /// The place among the runnable threads.
  int32_t place;
  int32_t id;
  int32_t kernel_id;
  pthread_t handle;
  void *result;
  bool is_detached, is_joined;

  // The wait of a blocked thread. `reason` is a constant of the library's code, which all processes have at one place.
  struct thread *next, *previous;
  const void *key;
  struct process *space;
  uint32_t bits;
  enum outcome outcome;
  struct event timeout;
  char reason[24];

  /// Signals that it will handle, and those that it does not accept.
  uint64_t signals, blocked;
  char name[16];
};

/// An IPv6 address, or an IPv4 address mapped to one.
struct address {
  uint8_t bytes[16];
};

struct link {
  struct address from, to;
  int64_t delay, variance;
  bool is_cut;
  int64_t cut_since;
};

/// The line that all connections of a machine share. The machine is known by the first address of its processes.
struct uplink {
  struct address address;
  uint64_t rate, sent;
  int64_t queue, busy_until;
};

/// The disk of a machine, which is known by the first address of its processes.
struct disk {
  struct address address;
  struct simulated_disk settings;
};

/// A file with changes that are not synced.
struct changed_file {
  uint64_t device, inode;
  const struct disk *disk;
  /// The size on the disk, and the smallest since then.
  int64_t synced_size, smallest_size;
  struct changed_page *pages;
  struct changed_file *next;
  char path[PATH_SIZE];
};

struct changed_page {
  struct changed_file *file;
  int64_t number;
  /// The write that changed it last.
  uint64_t write;
  /// The place of its content on the disk; 0 for zeros.
  uint32_t kept;
  /// A sync has failed to write it, and the kernel does not try again.
  bool is_dropped;
  struct changed_page *next_of_file, *next;
};

/// A change of a directory that is not synced.
struct changed_name {
  enum { CREATED, REMOVED, RENAMED, DIRECTORY_REMOVED } kind;
  const struct disk *disk;
  /// The directory that must be synced.
  uint64_t device, directory;
  /// The number under which a removed or replaced file is kept; 0 for none.
  uint32_t kept;
  mode_t mode;
  char path[PATH_SIZE], new_path[PATH_SIZE];
};

struct process {
  int32_t id;
  int32_t kernel_id, reaper_id;
  bool is_used, is_paused, is_ended;
  int status;
  int32_t thread_count;
  int32_t polls;
  uint64_t random;
  uint64_t signals;
  char name[32];

  // Clocks: at the world's time `anchor`, the process's uptime was `uptime`.
  int64_t anchor, uptime, calendar;
  int32_t drift;

  struct address addresses[ADDRESSES_MAX];
  int32_t address_count;
  /// Null for the director.
  struct disk *disk;
  /// The object of each descriptor, as an index; 0 for files of the kernel.
  uint16_t files[FILES_MAX];
};

enum { FINISHES = 1, RESETS = 2 };

/// Bytes on their way to a socket, and those that wait in it.
struct stream {
  /// Counts since the beginning. `origin` is the count at the start of the buffer.
  uint64_t taken, arrived, departed, written, origin;
  /// The sender's uplink; null within a machine.
  struct uplink *uplink;
  /// Planned while bytes wait for room in the uplink's queue. The end of the stream waits behind them.
  struct event departure;
  uint8_t waiting_flags;
  struct segment {
    int64_t time;
    uint64_t end;
    uint8_t flags;
  } segments[SEGMENTS_MAX];
  uint32_t first, count;
  int64_t latest;
  struct event arrival;
  bool is_stalled, will_finish, is_finished;
};

/// Whatever a simulated descriptor refers to.
struct object {
  enum kind { FREE, TCP, PAIR, EPOLL, EVENT_COUNTER, CLOCK_TIMER, RANDOM_SOURCE } kind;
  bool is_nonblocking;
  struct process *process;
  int32_t references;
  struct registration *registrations;
  struct object *next;

  // Sockets.
  enum { FRESH, LISTENING, CONNECTING, CONNECTED, BROKEN } state;
  bool is_ipv6, is_bound, has_sent_end, is_reused, is_kept_alive, is_stream_reader, is_stream_writer;
  int error;
  struct address local, remote;
  uint16_t local_port, remote_port;
  struct object *peer;
  struct stream in;
  struct link *outgoing, *incoming;
  /// Until it gives up: a connection attempt, or a connection without answers.
  struct event patience;
  int64_t connecting_since;
  int32_t user_timeout, keep_idle, keep_interval, keep_count, backlog;
  struct object *waiting;
  int32_t waiting_count;

  // Counters and timers.
  uint64_t count;
  bool is_semaphore;
  struct event timer;
  int64_t interval;
  int timer_clock;

  // Polls.
  struct registration *members, *first_ready, *last_ready;
};

/// A descriptor in an epoll.
struct registration {
  struct object *object, *epoll;
  int32_t file;
  uint32_t events;
  uint64_t data;
  bool is_ready;
  struct registration *next_of_object, *next_of_epoll, *next_ready;
};

struct world {
  uint64_t seed;
  /// Generators for the order of threads, the network, disks, and the director.
  uint64_t order_random, network_random, disk_random, director_random;
  /// One in so many chances to give up the turn is taken; 0 for none.
  uint32_t preemption;
  int64_t now;
  uint64_t hash, switches, wakes, bytes, readings;
  bool is_logged;
  /// When the world began, by the kernel's calendar, in seconds.
  int64_t real_start;

  int32_t keeper;
  /// The running thread may ask the keeper for something, and wait for the answer.
  _Atomic uint32_t request;
  int32_t answer;
  char request_data[REQUEST_MAX];
  _Atomic bool has_failed;
  /// The processes that have arrived in this copy of a world.
  _Atomic uint32_t copied_count;
  char failure[256];

  struct thread *running;

  int32_t runnable_count;
  struct thread *runnable[THREADS_MAX];
  struct thread threads[THREADS_MAX];
  int32_t thread_limit;
  int32_t last_id;
  struct { struct thread *first, *last; } buckets[BUCKETS];

  struct process processes[PROCESSES_MAX];

  int32_t event_count;
  uint64_t event_order;
  struct event *events[EVENTS_MAX];

  int32_t link_count;
  struct link links[LINKS_MAX];
  int32_t uplink_count;
  struct uplink uplinks[UPLINKS_MAX];
  uint16_t next_port;

  struct object objects[OBJECTS_MAX];
  struct object *free_objects;
  int32_t object_limit;
  struct registration registrations[REGISTRATIONS_MAX];
  struct registration *free_registrations;
  int32_t registration_limit;

  int32_t disk_count;
  struct disk disks[DISKS_MAX];
  uint64_t write_count;
  struct changed_file *file_buckets[BUCKETS], *free_files, files[CHANGED_FILES_MAX];
  int32_t file_limit;
  struct changed_page *page_buckets[1 << 14], *free_pages, pages[CHANGED_PAGES_MAX];
  int32_t page_limit, page_count;
  uint32_t free_kept[KEPT_PAGES_MAX], free_kept_count, kept_limit;
  int32_t name_count;
  uint32_t kept_name_count;
  struct changed_name names[CHANGED_NAMES_MAX];

  /// The files that this copy of a world began with: their inodes, and those of the originals.
  struct copied_file { uint64_t inode, original; } copied_files[COPIED_FILES_MAX];
  int32_t copied_file_count;

  _Alignas(4096) char kept_pages[KEPT_PAGES_MAX][PAGE_SIZE];
  _Alignas(4096) char buffers[OBJECTS_MAX][BUFFER_SIZE];
};

#define WORLD ((struct world *)INT64_C(0x100000000000))
/// The descriptors that a process gets for the world's memory and its log.
enum { WORLD_FILE = 1000, LOG_FILE = 1001 };

/// Whether this process belongs to a world. The keeper, which only watches, does not.
extern bool is_inside;
extern struct process *this_process;
extern __thread struct thread *this_thread __attribute__((tls_model("initial-exec")));

/// The kernel's own calls, below this library.
extern long (*kernel)(long number, ...);
long first_kernel(long number, ...);
/// The C library's function that this library replaces.
void *original(const char *name);
#define ORIGINAL(name) ({ static __typeof__(&name) found; if (!found) found = original(#name); found; })

/// The calling thread, which joins the world if it is the first of its process.
void join_world(void);
static inline struct thread *me(void) {
  if (UNLIKELY(!this_thread)) join_world();
  return this_thread;
}

// World.c
_Noreturn void fail(const char *format, ...) __attribute__((format(printf, 1, 2)));
void write_log(const char *format, ...) __attribute__((format(printf, 1, 2)));
#define LOG(...) do { if (UNLIKELY(WORLD->is_logged)) write_log(__VA_ARGS__); } while (0)
void describe_threads(void);
static inline uint64_t mixed(uint64_t value) {
  value = (value ^ value >> 30) * UINT64_C(0xbf58476d1ce4e5b9);
  value = (value ^ value >> 27) * UINT64_C(0x94d049bb133111eb);
  return value ^ value >> 31;
}
static inline uint64_t next_random(uint64_t *state) { return mixed(*state += UINT64_C(0x9e3779b97f4a7c15)); }
static inline uint64_t random_below(uint64_t *state, uint64_t limit) {
  return (uint64_t)((unsigned __int128)next_random(state) * limit >> 64);
}
static inline void record(uint64_t value) { WORLD->hash = mixed(WORLD->hash ^ value) + 1; }

// Scheduler.c
void plan(struct event *event, int64_t time);
void cancel(struct event *event);
void make_runnable(struct thread *thread);
/// Gives the turn to the next thread. The caller holds it, and its thread does not continue, or is dead.
void pass_turn(void);
/// Waits until it is this thread's turn.
void await_turn(struct thread *thread);
/// Lets another thread run, if the seed wants.
void offer_turn(void);
void yield_turn(void);
/// Lets time pass for a thread that only looks for news. It may do that in a loop, so the others run sometimes.
void look_around(void);
/// Blocks the calling thread until `wake` is called with this key, or the world's time reaches the deadline.
enum outcome wait_for(struct process *space, const void *key, uint32_t bits, int64_t deadline, const char *reason);
/// Wakes up to `count` threads that wait for a key, in an order that the seed chooses.
int wake(struct process *space, const void *key, uint32_t bits, int count);
/// Moves up to `count` threads that wait for a key to another one.
int move_waiting(struct process *space, const void *key, const void *other, int count);
void unlink_waiting(struct thread *thread);
void forget_thread(struct thread *thread);

// Threads.c
struct thread *new_thread(struct process *process);
void start_threads(void);

// Time.c
int64_t uptime_of(const struct process *process);
int64_t calendar_of(const struct process *process);
/// The world's time at which a clock of this process shows a value.
int64_t world_time(clockid_t clock, int64_t value);
int64_t world_time_after(int64_t duration);
struct timespec;
int64_t nanoseconds(const struct timespec *time);
void read_clock(clockid_t clock, struct timespec *time);

// Randomness.c
void fill_random(void *bytes, size_t count);

// Signals.c
void send_signal(struct process *process, int signal);
void handle_signals(void);
void prepare_signals(void);

// Objects.c
/// The `flock` of each file, as far as it has one.
extern uint8_t file_locks[FILES_MAX];
struct object *new_object(enum kind kind);
struct object *object_of(int file);
/// Gives the object a descriptor of the calling process; -1 with `errno` if none is free.
int open_file(struct object *object, int flags);
void release(struct object *object);
/// Tells everyone who waits for the object that its state has changed.
void object_changed(struct object *object);
uint32_t state_of(const struct object *object);
void forget_registrations(struct object *object);
void close_epoll(struct object *object);

// Network.c
struct link *link_between(const struct address *from, const struct address *to);
void happen(struct event *event);
void arrive(struct object *object);
void lose_patience(struct object *object);
void close_socket(struct object *object);
void heal_link(struct link *link);
void cut_link(struct link *link);
void start_connecting(struct object *object);
void send_flags(struct object *to, uint8_t flags, int64_t delay);
void break_connection(struct object *object, int error);
bool is_writable(const struct object *object);
bool parse_address(const char *text, struct address *address);
struct iovec;
/// Takes or stores bytes without waiting; -1 with `errno`, for example EAGAIN.
long take_bytes(struct object *object, const struct iovec *parts, int count, bool is_peek);
long store_bytes(struct object *object, const struct iovec *parts, int count);

// Uplinks.c
struct uplink *uplink_at(const struct address *address);
/// How long a packet would wait in the queue.
int64_t backlog_of(const struct uplink *uplink);
/// Adds a packet with up to `size` bytes to the queue, and returns its size.
uint64_t enqueue_packet(struct uplink *uplink, uint64_t size);

// Sockets.c
long receive(struct object *object, const struct iovec *parts, int count, int flags);
long transmit(struct object *object, const struct iovec *parts, int count, int flags);

// SwiftExecutor.c
void replace_swift_executor(void);

// Keeper.c
/// Prints what each thread does, and ends the world.
_Noreturn void report_failure(const char *why);

// Processes.c
struct process *process_of(int id);
void end_process(struct process *process, int status);

#pragma GCC visibility pop
#endif
