// SPDX-License-Identifier: Apache-2.0

import Testing

@testable import BlocktreeClient

@Suite("Processes on this machine")
struct LocalProcessesTests {
  @Test("Local processes come first, and the others keep their order")
  func first() {
    func process(_ path: String, _ addresses: String...) -> FoundProcess {
      FoundProcess(path: path, services: [], addresses: addresses)
    }
    let processes = [
      process("/far", "192.0.2.1:7777"), process("/near", "192.0.2.9:7777", "192.0.2.7:7777"), process("/nowhere"),
      process("/odd", "nonsense"), process("/here", "127.3.4.5:1"), process("/six", "[2001:db8::7]:7777"),
      process("/elsewhere", "127.0.0.1:7777", "192.0.2.2:7777"),
    ]
    let found = LocalProcesses.localFirst(processes, hosts: { ["192.0.2.7", "2001:db8::7", "127.0.0.1"] })
    #expect(found.map(\.path) == ["/near", "/here", "/six", "/far", "/nowhere", "/odd", "/elsewhere"])
  }
}
