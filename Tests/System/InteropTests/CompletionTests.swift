// SPDX-License-Identifier: Apache-2.0

import Foundation
import TestSupport
import Testing

/// Tests the candidates that bash offers when a user presses Tab.
@Suite("Completion in bash", .needsMake, .timeLimit(.minutes(15)), .timed)
struct CompletionTests {
  /// `offers WORD...` prints the candidates for the last word, one per line.
  private static let harness = """
    eval "$(btrpc --generate-completion-script bash)"
    offers() {
      COMP_WORDS=("$@") COMP_CWORD=$(($# - 1)) COMP_LINE="$*" COMP_POINT=${#COMP_LINE} COMPREPLY=()
      _btrpc btrpc "${COMP_WORDS[COMP_CWORD]}" "${COMP_WORDS[COMP_CWORD - 1]}"
      printf '%s\\n' "${COMPREPLY[@]}"
    }

    """

  @Test("btrpc completes commands, options, and names of the domain and this machine, and runs no code in them")
  func offers() async throws {
    let node = try await NodeUnderTest.initialized()
    let process = try await node.start()
    let files = try Scratch()
    let bash = Shell(directory: files.path, profile: "\(node.directory)/profile")
    try await bash.succeed(
      """
      btrpc mkdir /photos '/photos/two words' '/$(touch ran)' '/`touch ran`' "/it's"
      btrpc put - /plan.txt < /dev/null
      mkdir pictures
      touch plans '$(touch ran)'
      """)
    let cases: [(line: String, offers: Set<String>)] = [
      ("btrpc mou", ["mount"]), ("btrpc cluster sta", ["status"]), ("btrpc mount --allow", ["--allow-other"]),
      ("btrpc ls /p", ["/photos/", "/plan.txt"]), ("btrpc mv /pl", ["/plan.txt"]),
      (#"btrpc ls '/photos/two\ w'"#, ["/photos/two words/"]), ("btrpc ls '/$'", ["/$(touch ran)/"]),
      ("btrpc ls '/`'", ["/`touch ran`/"]), (#"btrpc ls "/it""#, ["/it's/"]), ("btrpc put p", ["pictures/", "plans"]),
      ("btrpc put plans /ph", ["/photos/"]), ("btrpc put '$'", ["$(touch ran)"]), ("btrpc get /pl", ["/plan.txt"]),
      ("btrpc find nearest --service s", ["sector"]),
    ]
    for (line, offers) in cases {
      let end = try await bash.run(Self.harness + "offers \(line)")
      #expect(Set(end.lines) == offers, "\(line): \(end)")
    }
    #expect(!FileManager.default.fileExists(atPath: "\(files.path)/ran"))
    let other = Shell(directory: files.path, profile: "\(files.path)/none")
    // An interactive bash splits words at the equals sign.
    for option in ["--profile ", "--profile=", "--profile = "] {
      let end = try await other.run(Self.harness + "offers btrpc ls \(option)\(node.directory)/profile /pl")
      #expect(end.lines == ["/plan.txt"], "\(option): \(end)")
    }
    try await process.stop()
  }
}
