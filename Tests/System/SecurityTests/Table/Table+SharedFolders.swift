// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema
import Foundation

extension Table {
  // swift-format-ignore
  static let changingShares: [CallRows] = [
    CallRows("blocktree.v1.FilesystemService/ChangeShare", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("shares a folder of another person",           yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: SharedFolderCalls.share,
          why: "As for the mode."),
      Row("adds a member, where /kim writes",            yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: SharedFolderCalls.addMember,
          why: "The manager chooses the members."),
    ]),
  ]

  /// Further rows for other calls. `dir` manages the share, `gues` writes, `key` reads, and `any` is a removed author.
  // swift-format-ignore
  static let inSharedFolders: [CallRows] = [
    CallRows("blocktree.v1.FilesystemService/Read", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("a file in a share",                           yes, yes, no,  yes,  yes, no,  yes, no,   yes, no,
          try: Files.read(SharedFolderCalls.plan),
          why: "Roles and the key of / count. Owner and mode do not."),
    ]),
    CallRows("blocktree.v1.FilesystemService/List", [
      Row("a shared folder",                             yes, yes, no,  yes,  yes, no,  yes, no,   yes, no,
          try: Files.list(SharedFolderCalls.folder),
          why: "As for Read."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Write", [
      Row("a file in a share",                           no,  yes, no,  no,   no,  no,  no,  no,   yes, no,
          try: SharedFolderCalls.write,
          why: "Only roles give permission to write."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Remove", [
      Row("a file in a share",                           no,  yes, no,  no,   no,  no,  no,  no,   yes, no,
          try: SharedFolderCalls.remove,
          why: "As for Write."),
    ]),
    CallRows("blocktree.v1.FilesystemService/ReadFiles", [
      Row("a file in a share",                           yes, yes, no,  yes,  yes, no,  yes, no,   yes, no,
          try: Transactions.read("plan", in: SharedFolderCalls.folder),
          why: "As for Read."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Transact", [
      Row("writes a file in a share",                    no,  yes, no,  no,   no,  no,  no,  no,   yes, no,
          try: SharedFolderCalls.transact(.write(Data([1]))),
          why: "As for Write."),
      Row("removes a file in a share",                   no,  yes, no,  no,   no,  no,  no,  no,   yes, no,
          try: SharedFolderCalls.transact(.remove(true)),
          why: "As for Remove."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Grant", [
      Row("for a file in a share",                       yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: SharedFolderCalls.grant,
          why: "The owner of a file may do this only while it is a writer."),
    ]),
    CallRows("blocktree.v1.FilesystemService/MakeLink", [
      Row("out of a share",                              no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: SharedFolderCalls.linkOutside, or: ["SHARE_REFUSED"],
          why: "A member could read on after being removed."),
    ]),
    CallRows("blocktree.v1.SectorService/ReadRecords", [
      Row("of a file in a share",                        yes, yes, no,  yes,  yes, yes, yes, no,   yes, no,
          try: Sectors.records(SharedFolderCalls.plan),
          why: "As for Read. Members of the cluster have it on their disks."),
    ]),
    CallRows("blocktree.v1.SectorService/ReadSectors", [
      Row("of a file in a share",                        yes, yes, no,  yes,  yes, yes, yes, no,   yes, no,
          try: Sectors.sectors(SharedFolderCalls.plan),
          why: "As for its record."),
    ]),
    CallRows("blocktree.v1.SectorService/Commit", [
      Row("writes a file in a share",                    no,  yes, no,  no,   yes, no,  yes, no,   yes, no,
          try: SharedFolderCalls.commitContent,
          why: "As for Write. Filesystem services have checked their callers."),
      Row("ends a share",                                no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: SharedFolderCalls.commitEnd,
          why: "Only a filesystem service can check the owners' consent."),
    ]),
  ]
}
