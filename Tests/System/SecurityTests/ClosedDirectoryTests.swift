// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation
import Inodes
import SwiftProtobuf
import TestSupport
import Testing
import Transport

extension TableTests {
  /// The callers who may not enter `/safe`.
  private static let outsiders: [Party] = [.person, .store, .neighbour, .guest, .anonymous]
  /// Names in `/safe`: a file, a directory, a symbolic link, a person, and paths below two of these.
  private static let names = ["letter", "inner", "link", "zoe", "letter/more", "inner/more"]

  /// A call that names a path.
  struct PathCall: Sendable, CustomTestStringConvertible {
    let name: String
    let request: @Sendable (String) -> any Message

    var testDescription: String { self.name }

    fileprivate init(_ name: String, _ request: @escaping @Sendable (String) -> any Message) {
      self.name = name
      self.request = request
    }

    /// A transaction that checks the path, and whose step is open to every caller.
    fileprivate static func check(_ condition: Blocktree_V1_Check.OneOf_Condition) -> PathCall {
      PathCall("FilesystemService/Transact") { path in
        let check = Blocktree_V1_Check.with { ($0.path, $0.condition) = (String(path.dropFirst()), condition) }
        return Transactions.request(.write(Data()), at: "/drop/taken", if: [check])
      }
    }
  }

  static let pathCalls: [PathCall] = [
    PathCall("FilesystemService/Stat") { path in Blocktree_V1_StatRequest.with { $0.path = path } },
    PathCall("FilesystemService/Stat") { path in
      Blocktree_V1_StatRequest.with { ($0.path, $0.withAccess) = (path, true) }
    },
    PathCall("FilesystemService/List") { path in Blocktree_V1_ListRequest.with { $0.path = path } },
    PathCall("FilesystemService/Stat") { Leases.statRequest($0) },
    PathCall("FilesystemService/List") { Leases.listRequest($0) },
    PathCall("FilesystemService/HoldLeases") { Leases.endingRequest($0) },
    PathCall("FilesystemService/Watch") { path in
      Blocktree_V1_WatchRequest.with {
        $0.path = path
        $0.waitMs = 1
      }
    },
    PathCall("FilesystemService/MakeDirectory") { path in Blocktree_V1_MakeDirectoryRequest.with { $0.path = path } },
    PathCall("FilesystemService/MakeDirectory") { path in
      Blocktree_V1_MakeDirectoryRequest.with {
        $0.path = path
        $0.parents = true
      }
    },
    PathCall("FilesystemService/MakeSymbolicLink") { path in
      Blocktree_V1_MakeSymbolicLinkRequest.with {
        $0.path = path
        $0.target = "/drop"
      }
    },
    PathCall("FilesystemService/ReadSymbolicLink") { path in
      Blocktree_V1_ReadSymbolicLinkRequest.with { $0.path = path }
    },
    PathCall("FilesystemService/MakeLink") { path in
      Blocktree_V1_MakeLinkRequest.with {
        $0.existing = path
        $0.path = "/drop/taken"
      }
    },
    PathCall("FilesystemService/MakeLink") { path in
      Blocktree_V1_MakeLinkRequest.with {
        $0.existing = "/shop/list"
        $0.path = path
      }
    },
    PathCall("FilesystemService/Read") { path in Blocktree_V1_ReadRequest.with { $0.path = path } },
    PathCall("FilesystemService/Write") { path in
      Blocktree_V1_WriteRequest.with {
        $0.header.path = path
        $0.header.writeMode = .create
        $0.totalByteCount = 0
      }
    },
    PathCall("FilesystemService/Write") { path in
      Blocktree_V1_WriteRequest.with {
        $0.header.path = path
        $0.header.writeMode = .replace
        $0.totalByteCount = 0
      }
    },
    PathCall("FilesystemService/Write") { path in
      Blocktree_V1_WriteRequest.with {
        $0.header.path = path
        $0.header.writeMode = .append
        $0.totalByteCount = 0
      }
    },
    PathCall("FilesystemService/ReadFiles") { path in Blocktree_V1_ReadFilesRequest.with { $0.directory = path } },
    PathCall("FilesystemService/ReadFiles") { path in
      Blocktree_V1_ReadFilesRequest.with { ($0.directory, $0.paths) = ("/", [String(path.dropFirst())]) }
    },
    PathCall("FilesystemService/Transact") { Transactions.request(.write(Data()), at: "\($0)/new", in: $0) },
    PathCall("FilesystemService/Transact") { Transactions.request(.write(Data()), at: $0) },
    PathCall("FilesystemService/Transact") { Transactions.request(.remove(true), at: $0) },
    PathCall("FilesystemService/Transact") { Transactions.request(.makeDirectory(true), at: $0) },
    PathCall("FilesystemService/Transact") { Transactions.request(.renameTo("drop/taken"), at: $0) },
    PathCall("FilesystemService/Transact") {
      Transactions.request(.renameTo(String($0.dropFirst())), at: "/shop/list")
    },
    .check(.exists(true)), .check(.exists(false)), .check(.contentToken("none")), .check(.lockToken(1)),
    PathCall("FilesystemService/Truncate") { path in Blocktree_V1_TruncateRequest.with { $0.path = path } },
    PathCall("FilesystemService/Rename") { path in
      Blocktree_V1_RenameRequest.with {
        $0.from = path
        $0.to = "/drop/taken"
      }
    },
    PathCall("FilesystemService/Rename") { path in
      Blocktree_V1_RenameRequest.with {
        $0.from = "/shop/list"
        $0.to = path
        $0.noReplace = true
      }
    },
    PathCall("FilesystemService/Rename") { path in
      Blocktree_V1_RenameRequest.with {
        $0.from = "/shop/list"
        $0.to = path
        $0.noReplace = true
        $0.exchange = true
      }
    },
    PathCall("FilesystemService/Remove") { path in Blocktree_V1_RemoveRequest.with { $0.path = path } },
    PathCall("FilesystemService/OpenFile") { path in Blocktree_V1_OpenFileRequest.with { $0.path = path } },
    PathCall("FilesystemService/OpenFile") { path in
      Blocktree_V1_OpenFileRequest.with {
        $0.path = path
        $0.writes = true
        $0.creates = true
        $0.exclusive = true
      }
    },
    PathCall("FilesystemService/SetAttributes") { path in
      Blocktree_V1_SetAttributesRequest.with {
        $0.path = path
        $0.mode = 0o777
      }
    },
    PathCall("FilesystemService/ReadExtendedAttributes") { path in
      Blocktree_V1_ReadExtendedAttributesRequest.with { $0.path = path }
    },
    PathCall("FilesystemService/ChangeExtendedAttribute") { path in
      Blocktree_V1_ChangeExtendedAttributeRequest.with {
        $0.path = path
        $0.change = .remove
        $0.attribute.name = "user.note"
      }
    },
    PathCall("FilesystemService/StatFilesystem") { path in Blocktree_V1_StatFilesystemRequest.with { $0.path = path } },
    PathCall("FilesystemService/Grant") { path in
      Blocktree_V1_GrantRequest.with {
        $0.path = path
        $0.principal = "/ann"
        $0.permission = 4
      }
    },
    PathCall("FilesystemService/Revoke") { path in
      Blocktree_V1_RevokeRequest.with {
        $0.path = path
        $0.principal = "/dora"
      }
    },
    PathCall("FilesystemService/Rekey") { path in Blocktree_V1_RekeyRequest.with { $0.path = path } },
    PathCall("FilesystemService/CutOff") { path in
      Blocktree_V1_CutOffRequest.with {
        $0.path = path
        $0.isCutOff = true
      }
    },
    PathCall("FilesystemService/ChangeShare") { path in Blocktree_V1_ChangeShareRequest.with { $0.path = path } },
    PathCall("FilesystemService/Drain") { path in Blocktree_V1_DrainRequest.with { $0.path = path } },
    PathCall("FilesystemService/ListShares") { path in Blocktree_V1_ListSharesRequest.with { $0.path = path } },
    PathCall("FilesystemService/FindEntries") { path in
      Blocktree_V1_FindEntriesRequest.with { ($0.path, $0.subject) = (path, .credentials) }
    },
    PathCall("FilesystemService/ListTasks") { path in Blocktree_V1_ListTasksRequest.with { $0.path = path } },
    PathCall("DiscoveryService/Find") { path in
      Blocktree_V1_FindRequest.with {
        $0.scope = path
        $0.kind = .contained
      }
    },
  ]

  @Test(
    "an answer about a closed directory does not tell whether a path exists",
    arguments: Quick.sample(12, of: Self.pathCalls))
  func answersAlike(_ call: PathCall) async throws {
    let domain = try Domain.current
    let schemaCall = try #require(SchemaCall.named("blocktree.v1.\(call.name)"))
    for party in Self.outsiders {
      let visit = Visit(domain: domain, party: party, call: schemaCall, way: .call, door: .front, use: "")
      func answer(_ name: String) async throws -> String {
        let path = "/safe/\(name)"
        let outcome = try await visit.ask(call.request(path))
        guard case .refused(let details) = outcome.answer else { return "\(outcome)" }
        // The caller knows the path already, so it reveals nothing.
        return
          "\(details.code) \(details.reason ?? "") \(details.message) \(details.metadata.sorted { $0.key < $1.key })"
          .replacing(path, with: "PATH")
      }
      let expected = try await answer("nothing")
      for name in Self.names {
        let found = try await answer(name)
        #expect(found == expected, "\(party), asking for \(name)")
      }
    }
  }

  @Test("the sector service answers alike for a file in a closed directory and for an inode that does not exist")
  func recordsAlike() async throws {
    let domain = try Domain.current
    let present = try await domain.fileID(of: "/safe/letter")
    let absent = try await domain.newInode(at: .front).message
    let calls: [(String, (Blocktree_V1_FileId) -> any Message)] = [
      ("ReadRecords", { file in Blocktree_V1_ReadRecordsRequest.with { $0.fileIds = [file] } }),
      (
        "ReadSectors",
        { file in
          Blocktree_V1_ReadSectorsRequest.with {
            $0.fileID = file
            $0.runs = [.with { $0.count = 1 }]
          }
        }
      ), ("Commit", { file in Blocktree_V1_CommitRequest.with { $0.removals = [file] } }),
      (
        "FindLock",
        { file in
          Blocktree_V1_FindLockRequest.with {
            $0.fileID = file
            $0.holder = Data(count: 16)
            $0.kind = .exclusive
          }
        }
      ),
      (
        "KeepLocks",
        { file in
          Blocktree_V1_KeepLocksRequest.with {
            $0.opened = [
              .with {
                $0.fileID = file
                $0.opening = Data(count: 16)
              }
            ]
          }
        }
      ),
      (
        "Commit",
        { file in
          Blocktree_V1_CommitRequest.with {
            $0.conditions = [
              .with {
                $0.fileID = file
                $0.version = 1
              }
            ]
            $0.removals = [file]
          }
        }
      ),
    ]
    for (name, request) in calls {
      let call = try #require(SchemaCall.named("blocktree.v1.SectorService/\(name)"))
      for party in Self.outsiders where party != .store {
        let visit = Visit(domain: domain, party: party, call: call, way: .call, door: .front, use: "")
        var answers: [String] = []
        for file in [present, absent] {
          let answer = "\(try await visit.ask(request(file)).answer)"
          // The caller knows the id already, so it reveals nothing.
          answers.append(answer.replacing("\"\(file.generation):\(file.inode)\"", with: "FILE"))
        }
        #expect(answers[0] == answers[1], "\(name) by \(party)")
      }
    }
  }
}
