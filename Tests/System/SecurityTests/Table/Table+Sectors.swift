// SPDX-License-Identifier: Apache-2.0

import BlocktreeSchema

extension Table {
  /// The answer to a filesystem service of another directory, whether or not the inode exists.
  private static let hidden: Set = ["NOT_FOUND"]

  // swift-format-ignore
  static let sectors: [CallRows] = [
    CallRows("blocktree.v1.SectorService/ReadRecords", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("of a file for everybody",                     yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Sectors.records("/shop/list"),
          why: "What Stat tells, sealed and signed. Nobody is served here without a name."),
      Row("of a file for its owner alone",               yes, yes, no,  no,   yes, yes, yes, no,   no,  no,
          try: Sectors.records("/shop/diary"), why: "Less than Stat: it takes a permission for the file itself."),
      Row("of a file in a closed directory",             yes, yes, no,  yes,  yes, yes, yes, no,   no,  no,
          try: Sectors.records("/safe/letter"),
          why: "All directories above count, as for Stat. Whoever stores it has it on the disk."),
      Row("of a person in a closed directory",           yes, yes, no,  yes,  yes, yes, yes, no,   no,  no,
          try: Sectors.records("/safe/zoe"), login: yes, why: "As of a file. Processes elsewhere use ReadCredential."),
      Row("of a closed directory, where it is stored",   yes, yes, no,  no,   yes, no,  yes, no,   no,  no,
          at: .vault, try: Sectors.records("/vault/closed/letter"),
          why: "The same at a machine that only stores, which also honours keys that were given above /vault."),
    ]),
    CallRows("blocktree.v1.SectorService/ReadSectors", [
      Row("of a file for everybody",                     yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Sectors.sectors("/shop/list"), why: "As for Read; they are sealed besides."),
      Row("of a file for its owner alone",               yes, yes, no,  no,   yes, yes, yes, no,   no,  no,
          try: Sectors.sectors("/shop/diary"), why: "As for Read. Whoever stores it has it on the disk, sealed."),
      Row("of a file in a closed directory",             yes, yes, no,  yes,  yes, yes, yes, no,   no,  no,
          try: Sectors.sectors("/safe/letter"), why: "All directories above count, as for Read."),
    ]),
    CallRows("blocktree.v1.SectorService/ReadCertificates", [
      Row("of who has signed",                           yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Sectors.certificates, why: "Whoever knows their digest, from a record, can check signatures."),
    ]),
    CallRows("blocktree.v1.SectorService/OpenSession", [
      Row("of one's own",                                yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Sectors.openSession, why: "As with the filesystem service."),
      Row("of another person",                           no,  no,  no,  no,   yes, no,  yes, yes,  no,  no,
          try: Sectors.openOthersSession,
          why: "Filesystem services act for their callers; what one of /site opens, counts for /site alone."),
    ]),
    CallRows("blocktree.v1.SectorService/AllocateInodes", [
      Row("one",                                         yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Sectors.allocateInodes, why: "A number is nothing yet, and there are enough."),
    ]),
    CallRows("blocktree.v1.SectorService/Commit", [
      Row("writes a file of another person",             no,  yes, no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.writeFile, why: "As for Write. Filesystem services have judged those whom they act for."),
      Row("sets the mode of a file",                     no,  yes, no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.setMode, why: "As for SetAttributes."),
      Row("writes the names in a directory",             no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.writeDirectory,
          why: "They are sealed: only a filesystem service can tell whose names are changed."),
      Row("removes a file of another person",            no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.remove(in: "/shop"), or: Self.hidden,
          why: "With its names it would be gone from where the caller may change nothing. Remove does it."),
      Row("removes a file where all may write",          no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.remove(in: "/drop"), or: Self.hidden,
          why: "As above: the name would be left, and lead nowhere."),
      Row("removes a credential",                        no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.removeCredential, or: Self.hidden,
          why: "That locks somebody out, and is for who may write the directory, by Remove."),
      Row("brings a new credential",                     no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.addCredential, why: "AddCredential judges whether it may come there."),
      Row("brings back a credential that was removed",   no,  no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Sectors.addRemoved, or: ["BAD_SIGNATURE", "INVALID_REQUEST"],
          why: "Whoever was removed stays so, whoever brings the file."),
      Row("has a directory served by others",            no,  no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Sectors.delegate,
          why: "Only a process that lies in it takes it over, and with a generation that it was given."),
    ]),
    CallRows("blocktree.v1.SectorService/Session", [
      Row("without an operation",                        yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Sectors.session,
          why: "Each operation on it is judged as the call that it stands for, and tried with that."),
    ]),
    CallRows("blocktree.v1.SectorService/FindOperation", [
      Row("of another person's session",                 no,  yes, no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.findOperation, or: ["SESSION_UNKNOWN"],
          why: "What was done is for who did it, and for the service that did it in their name."),
    ]),
    CallRows("blocktree.v1.SectorService/AllocateGeneration", [
      Row("one",                                         no,  no,  no,  no,   yes, yes, no,  yes,  no,  no,
          try: Sectors.allocateGeneration,
          why: "Processes that store need one for a cluster of their own; the number alone gives nothing."),
    ]),
    CallRows("blocktree.v1.SectorService/SetFreeze", [
      Row("of the root directory's cluster",             no,  no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Sectors.freeze, why: "Nobody is above it."),
      Row("of a cluster below",                          no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          at: .vault, try: Sectors.freeze,
          why: "Filesystem services above take a directory back, and nobody else keeps others from writing."),
    ]),
    CallRows("blocktree.v1.SectorService/FindCredentials", [
      Row("in a closed directory",                       no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.findCredentials("/safe"), why: "Filesystem services at or above ask, before they rename."),
    ]),
    CallRows("blocktree.v1.SectorService/ChangeLock", [
      Row("on a file of another person",                 no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.lock, why: "LockFile judges; what is locked here is locked in somebody's name."),
    ]),
    CallRows("blocktree.v1.SectorService/FindLock", [
      Row("on a file of another person",                 no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.findLock, why: "As for ChangeLock: an answer says who uses the file."),
    ]),
    CallRows("blocktree.v1.SectorService/KeepLocks", [
      Row("of a holder",                                 no,  no,  no,  no,   yes, no,  yes, yes,  no,  no,
          try: Sectors.keepLocks,
          why: "Filesystem services keep the locks that they were given; a holder is 128 bits that nobody else knows."),
      Row("an open file of another person",              no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.keepOpen, why: "It keeps the file from being removed for good."),
    ]),
    CallRows("blocktree.v1.SectorService/SetTask", [
      Row("for the leader",                              no,  no,  no,  no,   yes, no,  yes, no,   no,  no,
          try: Sectors.setTask,
          why: "It is done with the keys of the leader. Filesystem services have judged those who want it."),
    ]),
    CallRows("blocktree.v1.SectorService/FindShares", [
      Row("of all people",                               no,  no,  no,  no,   yes, no,  yes, yes,  no,  no,
          try: Sectors.findShares, why: "Filesystem services get the ids of those below their own directories."),
    ]),
    CallRows("blocktree.v1.SectorService/FindKeyUse", [
      Row("of a key",                                    no,  no,  no,  no,   yes, no,  yes, yes,  no,  no,
          try: Sectors.findKeyUse, why: "Filesystem services replace the keys of removed users."),
    ]),
    CallRows("blocktree.v1.SectorService/ReportRemoval", [
      Row("of a user of a cluster below",                no,  no,  no,  no,   no,  no,  no,  yes,  no,  no,
          try: Sectors.reportRemoval("/site/people/gone"), why: "That cluster decides about its credentials."),
      Row("of any other user",                           no,  no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Sectors.reportRemoval("/gone"), why: "The user would lose all granted keys."),
    ]),
    CallRows("blocktree.v1.SectorService/Status", [
      Row("how the service is",                          yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Sectors.status, why: "What StatFilesystem tells, and who leads, which clients need."),
    ]),
  ]
}
