// SPDX-License-Identifier: Apache-2.0

import DNSFixture
import Foundation
import Resolver
import Testing

extension DNSServer {
  func resolver() throws -> Resolver { Resolver(try .asking([self.port])) }
}

extension ResolverConfiguration {
  /// A configuration that asks servers on this machine.
  static func asking(
    _ ports: [UInt16], attemptTimeout: Duration = .seconds(5), timeout: Duration = .seconds(60)
  ) throws -> ResolverConfiguration {
    var configuration = ResolverConfiguration()
    configuration.servers = try ports.map { try NameServer(parsing: "127.0.0.1:\($0)") }
    configuration.lookupTimeout = timeout
    configuration.attemptTimeout = attemptTimeout
    return configuration
  }
}

func name(_ text: String) throws -> DNSName { try DNSName(parsing: text) }

/// The contents of this machine's hosts file.
enum HostsFile {
  private static let lines: [(address: String, names: [String])] = {
    let text = (try? String(contentsOfFile: "/etc/hosts", encoding: .utf8)) ?? ""
    return text.split(separator: "\n").compactMap { line in
      let words = line.prefix { $0 != "#" }.split(whereSeparator: \.isWhitespace).map { $0.lowercased() }
      return words.first.map { ($0, Array(words.dropFirst())) }
    }
  }()

  /// A name from the file, except those that resolvers handle specially.
  static var name: String? {
    self.lines.filter { !$0.address.contains(":") }.flatMap(\.names)
      .first { !$0.contains("localhost") && (try? DNSName(parsing: $0)) != nil }
  }

  static func addresses(of name: String) -> [String] {
    self.lines.filter { $0.names.contains(name) }.map(\.address)
  }
}
