// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import SwiftProtobuf
import Testing

@testable import btrpc

@Suite("The list of services")
struct ServicesReportTests {
  @Test("each exposed server has a line, also if it is down or its health is unknown")
  func servers() throws {
    let json = """
      {"hosts": [
        {"service": "clock", "kind": 1, "process": "/a", "actor": "/a@1.2"},
        {"service": "stock", "kind": 2, "process": "/b"}],
      "exposedServers": [
        {"service": "stock", "process": "/b", "principal": "/ann", "health": "serving"},
        {"service": "stock", "process": "/b", "principal": "/bob"},
        {"service": "till", "process": "/b", "principal": "/ann", "health": "down"}]}
      """
    let report = ServicesReport(try .init(jsonString: json))
    let table = """
      Service  Kind      Node  Program  Health
      clock    messages  /a    /a@1.2
      stock    grpc      /b    /ann     serving
      stock    grpc      /b    /bob     ?
      till     grpc      /b    /ann     down
      """
    #expect(report.lines.joined(separator: "\n") == table)
    #expect(report.hosts.map(\.service) == ["clock", "stock"])
    #expect(ServicesReport(.init()).lines.isEmpty)
  }
}
