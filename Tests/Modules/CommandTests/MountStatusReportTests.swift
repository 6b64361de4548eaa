// SPDX-License-Identifier: Apache-2.0

import Trees
import Testing
import btrpc

@Suite("The report of a mount")
struct MountStatusReportTests {
  @Test("The report is readable text")
  func lines() throws {
    let answer = """
      {"since": "2026-03-01T12:00:00.000000000Z", "readBytes": 2048, "writtenBytes": 1, "waitingCount": 2,
       "operations": [
         {"name": "getattr", "count": 12345, "errorCount": 0,
          "medianMicroseconds": 310, "slowestMicroseconds": 12000000},
         {"name": "read", "count": 7, "errorCount": 1, "medianMicroseconds": 9999, "slowestMicroseconds": 10000}],
       "waiting": [
         {"name": "read", "path": "/a\\u001b", "thread": 42, "since": "2026-03-01T12:00:00.000000000Z",
          "milliseconds": 12000}]}
      """
    #expect(
      try MountStatusReport(parsing: Array(answer.utf8)).lines == [
        "Operation   Count  Errors   Median  Slowest", "getattr    12,345       0   310 µs      12s",
        "read            7       1  9999 µs    10 ms", "",
        "read 2.0 KiB (2,048 bytes), written 1 byte", "2 waiting, the oldest:",
        "  read /a\\u{1b} for 12s, thread 42",
      ])
  }

  @Test("The report says how many files are kept, and whether a process can be reached")
  func kept() throws {
    let answer = """
      {"since": "2026-03-01T12:00:00.000000000Z", "readBytes": 0, "writtenBytes": 0, "waitingCount": 0,
       "operations": [], "waiting": [],
       "offline": {
         "isReachable": false, "since": "2026-03-01T13:00:00.000000000Z", "fileCount": 1234, "keptFileCount": 1200,
         "waitingFileCount": 3, "tooLargeFileCount": 31, "byteCount": 2048, "byteCountMax": 4096}}
      """
    #expect(
      try MountStatusReport(parsing: Array(answer.utf8)).lines.suffix(5) == [
        "no node can be reached: the folder shows the kept files, read-only, since 2026-03-01T13:00:00.000000000Z",
        "1,200 of 1,234 files are kept here, 2.0 KiB (2,048 bytes) of at most 4.0 KiB (4,096 bytes)",
        "3 files are still to be copied",
        "31 files are not kept, because there is not enough space", "nothing waits",
      ])
  }

  @Test("An invalid report is refused")
  func refused() {
    for answer in ["", "{}", "[]", #"{"since": 1}"#] {
      #expect(throws: CommandFailure.self) { try MountStatusReport(parsing: Array(answer.utf8)) }
    }
  }
}
