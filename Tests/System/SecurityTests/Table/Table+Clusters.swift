// SPDX-License-Identifier: Apache-2.0

extension Table {
  // swift-format-ignore
  static let clusters: [CallRows] = [
    CallRows("blocktree.v1.ClusterService/GetStatus", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("of the root directory's cluster",             yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Clusters.getStatus, why: "Clients look for who leads."),
      Row("with its sites",                              yes, no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.listSites, why: "Their paths may be private, so only for callers who may back it up."),
      Row("with its nodes",                              yes, no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.listNodes, why: "As for its sites."),
    ]),
    CallRows("blocktree.v1.ClusterService/AddStatements", [
      Row("none",                                        yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Clusters.addStatements, why: "The signature of a statement grants the permission."),
    ]),
    CallRows("blocktree.v1.ClusterService/TransferLeadership", [
      Row("to anybody",                                  yes, no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.transferLeadership, ends: ["TRANSFER_FAILED"],
          why: "For who owns the directory, and for members. (Here is nobody to take over.)"),
    ]),
    CallRows("blocktree.v1.ClusterService/RemoveMember", [
      Row("of the root directory's cluster",             yes, no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Clusters.removeMember, ends: ["INVALID_REQUEST"], why: "Its members leave with their credentials."),
      Row("of a cluster below",                          yes, yes, no,  no,   yes, no,  no,  no,   no,  no,
          at: .vault, try: Clusters.removeMember, why: "For owners and full nodes above; no member expels another."),
    ]),
    CallRows("blocktree.v1.ClusterService/Scrub", [
      Row("the root directory's cluster",                yes, no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.scrub, why: "It takes the disk for a while: as above."),
      Row("a cluster below",                             yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          at: .vault, try: Clusters.scrub, why: "For the owner of its directory, too."),
    ]),
    CallRows("blocktree.v1.ClusterService/SetQuota", [
      Row("of the root directory's cluster",             yes, no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Clusters.setQuota, why: "Users must not raise their own limits."),
      Row("of a cluster below",                          yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          at: .vault, try: Clusters.setQuota, why: "For the owner of its directory, too."),
    ]),
    CallRows("blocktree.v1.ClusterService/ListQuotas", [
      Row("of the root directory's cluster",             yes, no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Clusters.listQuotas, why: "They name directories and users that others may not know."),
      Row("of a cluster below",                          yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          at: .vault, try: Clusters.listQuotas, why: "For the owner of its directory, too."),
    ]),
    CallRows("blocktree.v1.ClusterService/Recover", [
      Row("with a warrant that the root did not sign",   no,  no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Clusters.recoverForged, or: ["BAD_SIGNATURE"], why: "The root key alone ends a cluster's incarnation."),
      Row("with a warrant of the root's",                yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Clusters.recover, ends: ["RECOVERY_REFUSED"],
          why: "The warrant allows it, whoever brings it; and while somebody leads it is refused."),
    ]),
    CallRows("blocktree.v1.BackupService/Backup", [
      Row("of the root directory's cluster",             yes, no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.backup,
          why: "It holds what the disks hold, sealed: for who owns the directory, and for who has it anyhow."),
      Row("of a cluster below",                          yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          at: .vault, try: Clusters.backup, why: "For the owner of its directory, too."),
    ]),
    CallRows("blocktree.v1.BackupService/BackupPieces", [
      Row("of the root directory's cluster",             yes, no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.backupPieces, why: "The same in pieces."),
      Row("of a cluster below",                          yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          at: .vault, try: Clusters.backupPieces, why: "As above."),
    ]),
  ]

  // swift-format-ignore
  static let members: [CallRows] = [
    CallRows("blocktree.v1.MemberService/Deliver", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("a message of consensus",                      no,  no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.deliver,
          why: "Members decide what is stored: processes with the sector mark in the very directory."),
      Row("to a cluster below",                          no,  no,  no,  no,   no,  no,  no,  no,   no,  no,
          at: .vault, try: Clusters.deliver, why: "Those above are no members of it."),
    ]),
    CallRows("blocktree.v1.MemberService/Introduce", [
      Row("oneself",                                     no,  no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.introduce, why: "As above."),
    ]),
    CallRows("blocktree.v1.MemberService/Release", [
      Row("oneself",                                     no,  no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.release, ends: ["RELEASE_REFUSED"], why: "Each speaks for itself alone."),
    ]),
    CallRows("blocktree.v1.SnapshotService/Install", [
      Row("another store",                               no,  no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.install, ends: ["INVALID_REQUEST"],
          why: "As above: members trust one another. (None is sent: the end comes after the header.)"),
    ]),
    CallRows("blocktree.v1.RepairService/FetchBlocks", [
      Row("of a closed directory",                       no,  no,  no,  no,   yes, yes, no,  no,   no,  no,
          try: Clusters.fetchBlocks, why: "Members have the same on their disks."),
    ]),
  ]
}
