// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import Testing

@testable import Trees
@testable import btrpc

@Suite("Texts for a terminal")
struct TerminalTextTests {
  @Test("names show their type without colour", arguments: [["NO_COLOR": "1"], ["TERM": "dumb"]])
  func suffixes(environment: [String: String]) {
    let style = NameStyle(environment: environment)
    #expect(style.text("a", type: .file) == "a")
    #expect(style.text("a", type: .directory) == "a/")
    #expect(style.text("/", type: .directory) == "/")
    #expect(style.text("a", type: .symbolicLink) == "a@")
    #expect(style.text("a", type: .symbolicLink, target: "b\n") == "a -> b\\n")
    #expect(style.text("a", type: .credential, role: .node) == "a (node)")
    #expect(style.text("a", type: .credential) == "a (credential)")
  }

  @Test("a coloured name cannot add escape sequences of its own")
  func colour() {
    let style = NameStyle(environment: ["NO_COLOR": ""])
    #expect(style.text("\u{1b}[2J", type: .directory) == "\u{1b}[1;34m\\u{1b}[2J\u{1b}[0m/")
  }

  private func line(_ status: TransferStatus, width: Int = 100) -> String {
    status.line(label: "photos", elapsed: .seconds(10), width: width)
  }

  @Test("the total and the remaining time are shown only while they are known")
  func progress() {
    var status = TransferStatus(byteCount: 10 << 20, fileCount: 3)
    #expect(self.line(status) == "photos  10M  1.0MB/s  3 files")
    (status.totalByteCount, status.totalFileCount) = (40 << 20, 9)
    #expect(self.line(status) == "photos  [#####...............]  10M/40M  1.0MB/s  3/9 files  30s left")
    (status.maySkipFiles, status.skippedFileCount, status.skippedByteCount) = (true, 2, 10 << 20)
    #expect(self.line(status) == "photos  [##########..........]  20M/40M  1.0MB/s  5/9 files")
    (status.totalByteCount, status.totalFileCount) = (1, 1)
    #expect(self.line(status) == "photos  20M  1.0MB/s  5 files")
    #expect(!self.line(TransferStatus(totalByteCount: 5)).contains("left"))
  }

  @Test("the progress line never wraps", arguments: [1, 20, 60, 70, 80])
  func width(columns: Int) {
    let status = TransferStatus(byteCount: 1 << 30, fileCount: 123_456, totalByteCount: .max, totalFileCount: 999_999)
    #expect(self.line(status, width: columns).count < columns)
  }

  @Test("the summary names files, bytes, time, skipped files and errors")
  func summary() {
    let status = TransferStatus(byteCount: 3 << 20, fileCount: 1_204, skippedFileCount: 17)
    #expect(
      status.summary(elapsed: .seconds(12), hasFailures: false) == "Copied 1,204 files (3.0MB) in 12s, skipped 17.")
    #expect(
      TransferStatus(fileCount: 1).summary(elapsed: .zero, hasFailures: true)
        == "Copied 1 file (0B) in 0.0s. There were errors; see above.")
  }
}
