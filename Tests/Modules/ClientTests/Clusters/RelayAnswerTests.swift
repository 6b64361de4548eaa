// SPDX-License-Identifier: Apache-2.0

import Testing
import Transport
import Trust

@testable import BlocktreeClient

@Suite("A relay's answer in errors")
struct RelayAnswerTests {
  @Test("An error gives the answer, unless the node is on this machine", arguments: ["192.168.1.2", "127.0.0.1"])
  func message(_ host: String) throws {
    var failure: DialFailure = .timeout
    failure.relayAnswer = "/site/nas is not connected to /node1"
    let dial: ConnectionError = .unreachable(try NetworkAddress(host: host, port: 7_777), failure)
    let answer: String = host == "127.0.0.1" ? "" : "; /site/nas is not connected to /node1"
    for error in [dial, .backingOff(retryAfter: .zero, dial)] {
      #expect(BlocktreeError(error).message == "cannot reach \(host):7777: \(failure.text)\(answer)")
    }
  }
}
