// SPDX-License-Identifier: Apache-2.0

import GRPCCore
import GRPCProtobuf
import Testing
import Trust

@testable import Transport

@Suite("The size of a status")
struct StatusSizeLimitTests {
  private func process(_ number: Int, in directory: String) -> String {
    "\(directory)/node\(number)=10.0.0.\(number):7777,[fd00::\(number)]:7777"
  }

  @Test("A status names as many whole processes as fit into the headers that clients accept")
  func lists() throws {
    let directory = "/" + String(repeating: "d", count: 250) + "/" + String(repeating: "e", count: 250)
    let processes = (0..<16).map { self.process($0, in: directory) }
    let status = GoogleRPCStatus(
      .failedPrecondition, "Other nodes answer for this path.", reason: "REDIRECTED",
      ["directory": directory, "processes": processes.joined(separator: ";"), "lifetime_ms": "30000"])
    #expect(status.headerByteCount < 7 << 10)
    let metadata = status.readMetadata
    #expect(metadata["directory"] == directory && metadata["lifetime_ms"] == "30000")
    let named = try #require(metadata["processes"]?.split(separator: ";").map(String.init))
    #expect(named.count >= 5)
    #expect(named.dropLast() == processes.prefix(named.count - 1))
    // The last process may have fewer addresses.
    #expect(try processes[named.count - 1].hasPrefix(#require(named.last)) && named.last?.contains("=10.0.0.") == true)
  }

  @Test("One process with the longest path still fits, and other details are shortened first")
  func longest() throws {
    let directory = "/" + String(repeating: "d,", count: 2000)
    let process = self.process(1, in: "/" + String(repeating: "d", count: 4000))
    var told = ["directory": directory, "processes": "\(process);\(process)"]
    var status = GoogleRPCStatus(.failedPrecondition, "", reason: "REDIRECTED", told)
    #expect(status.headerByteCount < 15 << 10)
    let metadata = status.readMetadata
    #expect(metadata["directory"] == directory)
    #expect(metadata["processes"].map { process.hasPrefix($0) && $0.contains("=10.0.0.1:7777") } == true)

    told["path"] = "/" + String(repeating: "p", count: 4000)
    status = GoogleRPCStatus(.failedPrecondition, "", reason: "REDIRECTED", told)
    #expect(status.headerByteCount < 15 << 10)
    #expect(status.readMetadata["directory"] == directory)
  }

  @Test("The message is limited to a sentence or two")
  func message() {
    let status = GoogleRPCStatus(.aborted, String(repeating: "ä", count: 5000), reason: "BUSY")
    #expect(status.message == String(repeating: "ä", count: 254) + "…")
    #expect(GoogleRPCStatus(.aborted, "Short.", reason: "BUSY").message == "Short.")
  }
}

extension GoogleRPCStatus {
  /// The size of the headers, counted as in RFC 9113, section 6.5.2.
  var headerByteCount: Int {
    self.rpcErrorMetadata.reduce(self.message.utf8.count + 12 + 32) {
      $0 + $1.key.utf8.count + 32 + $1.value.encoded().utf8.count
    }
  }

  /// The metadata as clients read it.
  var readMetadata: [String: String] {
    StatusDetails(RPCError(code: self.code, message: self.message, metadata: self.rpcErrorMetadata)).metadata
  }
}
