// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation
import Routes
import SwiftProtobuf
import Synchronization
import TestDomains
import TestSupport
import Testing
import Trust

/// Runs `body` with a new directory, and removes the directory afterwards.
func withDirectory<Result>(_ body: (String) async throws -> Result) async throws -> Result {
  let scratch = try Scratch()
  defer { withExtendedLifetime(scratch) {} }
  return try await body(scratch.path)
}

extension TestDomain {
  /// Creates a person's profile like `btnode init`.
  ///
  /// - Parameter authority: Validity of the person's authority; nil for none. An authority that is valid for less than
  ///   a day renews no credential.
  func makeProfile(
    at directory: String, path: String = "/people/ann", validity: Validity = .day,
    authority: Validity? = Validity(from: .now, lifetime: .seconds(3_600)),
    processes: [Profile.Process] = [.init(path: "/node1", addresses: ["127.0.0.1:7001", "[::1]:7001"])]
  ) throws {
    let person = try self.principal(.user, path, validity: validity)
    let authority = try authority.map { validity in
      let keys = PrincipalKeys()
      let chain = try self.makeAuthority(for: "/", key: keys.signing, validity: validity).proofOfAuthority
      return Profile.Authority(chain: chain, keys: keys)
    }
    try Profile.create(
      at: directory, root: self.root, credential: person.chain, keys: person.keys, authority: authority,
      path: person.path, processes: processes)
  }
}

extension JoinPackage {
  /// Creates a package without readcaps.
  init(
    root: RootCertificate, credential: CredentialFile, processes: [Profile.Process], dns: String = ""
  ) throws {
    let message = Blocktree_V1_JoinPackage.with {
      $0.rootCertificate = Data(root.der)
      $0.credential = Data(credential.bytes)
      $0.startFrom = processes.map { process in
        .with {
          $0.path = process.path
          $0.addresses = process.addresses
        }
      }
      $0.dns = dns
    }
    try self.init(serializedBytes: message.serializedBytes())
  }
}

/// A clock that tests set.
final class TestClock: Sendable {
  private let time = Mutex(RouteTime(nanoseconds: 1_000_000_000))

  func now() -> RouteTime { self.time.withLock { $0 } }
  func advance(by duration: Duration) { self.time.withLock { $0 = $0 + duration } }
}

extension FileInfo {
  static func sample() throws -> FileInfo {
    let time = Timestamp(nanoseconds: 1_709_251_199_123_456_789)
    return FileInfo(
      id: FileID(generation: 1, inode: 17), type: .file, size: 1 << 49, version: 3, linkCount: 1, mode: 0o640,
      owner: "/people/ann", group: "/", access: [], modified: time, changed: time, accessed: time, created: time,
      storedByteCount: 4096)
  }
}
