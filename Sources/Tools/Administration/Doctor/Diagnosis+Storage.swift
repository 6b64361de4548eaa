// SPDX-License-Identifier: Apache-2.0

internal import Trees
internal import BlocktreeClient
package import BlocktreeSchema

/// Findings about clusters, disks, stored data and background tasks.
extension Diagnosis {
  // MARK: Clusters

  static func leaderless(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.filter { !$0.hasLeader }.map { cluster in
      if let finding = self.quorumLostByRollback(cluster) { return finding }
      let count = "\(cluster.reachableVoters.count) of its \(cluster.voters.count) nodes"
      let scope = self.pathOption(cluster.directory)
      if cluster.spareCount < 0, cluster.voters.map(\.process).contains(where: facts.nodesToUpgrade.contains) {
        var finding: Finding = Finding(
          .critical, [cluster.directory],
          "\(cluster.directory) has no quorum of upgraded nodes: \(count) answer, and it needs \(cluster.majority)",
          "upgrade the others")
        finding.manual = "docs/upgrades.md#upgrade-the-nodes"
        return finding
      }
      if cluster.spareCount < 0 {
        return Finding(
          .critical, [cluster.directory],
          "\(cluster.directory) can be neither read nor changed: \(count) answer, and it needs \(cluster.majority)",
          "start the others; only if they are lost for good, see which node can continue alone",
          "btrpc --address \(cluster.reachableVoters.first?.addresses.first ?? "HOST:PORT") cluster recover")
      }
      return Finding(
        .critical, [cluster.directory], "the cluster of \(cluster.directory) has no leader, though \(count) answer",
        "check that they reach each other", "btrpc cluster status\(scope)")
    }
  }

  /// Healthy clusters that are too small to survive failures.
  static func smallClusters(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.filter(\.hasLeader).compactMap { cluster in
      let scope = self.pathOption(cluster.directory)
      switch cluster.voters.count {
      case 1:
        guard !self.hasBackups(of: cluster, facts) else { return nil }
        return Finding(
          .info, [cluster.directory],
          "\(cluster.directory) is stored by only one node, and would be lost with its disk",
          "add two nodes, or keep backups", "btrpc backup schedule\(scope) FOLDER")
      case 2:
        let place = cluster.directory == "/" ? "/NAME" : "\(ShellWord.quoted(cluster.directory))/NAME"
        return Finding(
          .info, [cluster.directory],
          "\(cluster.directory) is stored by only two nodes, and stops when either of them stops",
          "add a third node", "btrpc node invite \(place)")
      default: return nil
      }
    }
  }

  /// The number of log entries by which a member may lag behind during writes.
  private static let lagEntriesMax: UInt64 = 1_000

  /// Members that lag behind the leader, and members that answer here but not to the leader.
  static func laggingMembers(_ clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.filter(\.hasLeader).flatMap { cluster in
      cluster.view.members.filter { $0.hasProgress && $0.member != cluster.view.member }.compactMap { member in
        if cluster.isRolledBack(member.member) { return nil }
        let command = "btrpc cluster status\(self.pathOption(cluster.directory))"
        let (name, leader) = (member.process.isEmpty ? "a member" : member.process, cluster.view.process)
        let (silence, lag) = (member.progress.silenceMs, member.progress.lag)
        if silence > DomainFacts.memberSilenceMillisecondsMax {
          // Skip members that do not answer here: they have a finding of their own.
          guard cluster.answeringMemberIDs.contains(member.member) else { return nil }
          let time = Format.duration(.milliseconds(Int64(clamping: silence)))
          return Finding(
            .warning, [name], "\(leader) has not heard from \(name) for \(time), though it answers here",
            "check the network between their machines", command)
        }
        guard lag > self.lagEntriesMax else { return nil }
        if let catchUp = CatchUpStatus(member.progress) {
          return catchUp.lacksSpace
            ? nil : Finding(.warning, [name], "\(name) \(catchUp.text)", "keep it running", command)
        }
        return Finding(
          .warning, [name], "\(name) is \(Format.grouped(lag)) entries behind \(leader)",
          "if the number does not fall, its disk or network is too slow", command)
      }
    }
  }

  /// Members whose disks have too little room for the snapshot that they need.
  static func membersWithoutRoom(_ facts: DomainFacts, _ clusters: [DomainFacts.Cluster]) -> [Finding] {
    clusters.flatMap { cluster in
      cluster.view.members.compactMap { member -> Finding? in
        guard let catchUp = CatchUpStatus(member.progress), catchUp.lacksSpace else { return nil }
        let (name, problem) = (member.process, "\(member.process) \(catchUp.text)")
        let disk = facts.processes.first { $0.status?.member == member.member }?.status?.disk
        guard let disk, disk.freeBytes >= catchUp.totalBytes - min(catchUp.totalBytes, disk.allocatedBytes) else {
          return Finding(
            .critical, [name], problem,
            "make room on that disk, or use a larger one: it must hold \(Format.size(catchUp.totalBytes))B of data")
        }
        return Finding(
          .critical, [name], problem,
          "make room on that disk; or stop the node, delete its outdated copy with this command, which first "
            + "checks that the cluster does not need it, and start the node again", "btnode discard-store --dir DIR")
      }
    }
  }

  // MARK: Stores

  /// Stores that have failed, and disks that do not respond.
  static func failedStores(_ facts: DomainFacts) -> [Finding] {
    facts.processes.compactMap { process in
      guard let status = process.status else { return nil }
      if !status.storeFailure.isEmpty {
        return Finding(
          .critical, [process.name], "the store of \(process.name) has failed: \(status.storeFailure)",
          "check its disk, and start it again", "btnode run --dir DIR")
      }
      guard !status.isWritable, status.disk.freeBytes >= self.fullDiskFreeBytesMax else { return nil }
      return Finding(
        .critical, [process.name],
        "the disk of \(process.name) accepts no writes, though \(Format.size(status.disk.freeBytes))B are free: it "
          + "hangs, or a quota is used up",
        "check the kernel's log on that machine, and replace the disk if it fails", "sudo dmesg --level err,warn")
    }
  }

  /// Stores that a btrfs mirror cannot repair.
  static func unprotectedStores(_ facts: DomainFacts) -> [Finding] {
    facts.processes.compactMap { process -> Finding? in
      guard let status = process.status, status.disk.disablesMirrorRepair else { return nil }
      return Finding(
        .warning, [process.name], "btrfs cannot repair the store of \(process.name), because copy-on-write is off",
        "stop the node, rewrite its files with this command, which needs 2 GB of free space, and start it again",
        "(cd DIR/generation-\(status.generation) && flock --verbose -n lock sh -ec '\(self.rewriteScript)')")
    }
  }

  /// Only a new file can get checksums. Each file is replaced atomically, and the newest data file comes last, so the
  /// finding stays after an interruption. Direct writes keep the extents small. The node allocates a new reserve.
  private static let rewriteScript: String = """
    umask 077; chattr -C . log data; rm -f copy reserve-*; for f in store index.sqlite* log/* data/*; do \
    dd if=$f of=copy bs=256K oflag=direct conv=sparse,fsync status=none; chown --reference=$f copy; mv copy $f; done
    """

  /// A disk is nearly full if less than this is free, or less than a twentieth of the space that the process can use.
  private static let freeBytesMin: UInt64 = 1 << 30
  /// If writes fail with less free space than this, the disk is full. With more, it is not responding.
  private static let fullDiskFreeBytesMax: UInt64 = 64 << 20

  static func disks(_ facts: DomainFacts) -> [Finding] {
    let clusters = facts.clusters
    // These members have a finding of their own, and removing files would free nothing on their disks.
    let stuck = clusters.flatMap(\.view.members).filter(\.progress.catchUp.lacksSpace).map(\.member)
    return facts.processes.compactMap { process in
      guard let status = process.status, status.storeFailure.isEmpty, !stuck.contains(status.member) else { return nil }
      let (free, held, name) = (status.disk.freeBytes, status.disk.allocatedBytes, process.name)
      guard status.isWritable ? free < self.freeBytesMin || free < held / 19 : free < self.fullDiskFreeBytesMax else {
        return nil
      }
      if !status.isWritable,
        clusters.contains(where: { self.lacksLogEntries(status.member, in: $0, process.directory) })
      {
        // Removals reach the process only after log entries that it has no space for.
        return Finding(
          .critical, [name], "the disk of \(name) is full, so it cannot store recent changes",
          "make room on that disk; removing files from the domain only helps later, when the node has caught up")
      }
      if !status.isWritable {
        // Removing files is a change, too, so it cannot free space.
        return Finding(
          .critical, [name], "the disk of \(name) is full: nothing can be changed",
          "make room on it, but do not touch the files of the node")
      }
      let command = "btrpc rm --permanent PATH"
      // The store reuses the space of removed files, but `free` does not include it.
      if free == 0, held - min(held, status.disk.usedBytes) < self.fullDiskFreeBytesMax {
        return Finding(
          .critical, [name], "the disk of \(name) is full: nothing can be added",
          "make room on it, or remove files for good", command)
      }
      return Finding(
        .warning, [name], "the disk of \(name) is nearly full: \(Format.size(free))B are free",
        "make room on it, or remove files for good", command)
    }
  }

  private static func lacksLogEntries(_ memberID: UInt64, in cluster: DomainFacts.Cluster, _ processDirectory: String)
    -> Bool
  {
    cluster.directory == processDirectory
      && cluster.view.members.contains { $0.member == memberID && $0.hasProgress && $0.progress.lag > 0 }
  }

  /// Findings about damaged data, and about stores that a process has set aside.
  static func storageDamage(_ facts: DomainFacts) -> [Finding] {
    facts.processes.flatMap { process -> [Finding] in
      guard let status = process.status else { return [] }
      var findings: [Finding] = []
      let (scrub, name) = (status.scrub, process.name)
      let again = "btrpc cluster scrub --wait\(self.pathOption(process.directory))"
      if let first = scrub.damages.first(where: { $0.cause == .lost }) ?? scrub.damages.first {
        // Clamp the number, which comes from the process.
        let count = min(scrub.omittedDamages, 1 << 32) + UInt64(scrub.damages.count)
        let problem =
          "data of \(name) is damaged: \(ScrubText.line(first))" + (count > 1 ? ", and \(count - 1) more" : "")
        switch first.cause {
        case .lost:
          findings.append(
            Finding(
              .critical, [name], problem, "find the damaged files, and restore them from a copy",
              "btrpc check \(ShellWord.quoted(process.directory))"))
        case .failed:
          findings.append(Finding(.critical, [name], problem, "replace its disk, and then verify the data", again))
        case .needsNewStore where status.members.count == 1:
          findings.append(
            Finding(
              .critical, [name], problem, "stop it, and salvage its store, which names the files that are lost",
              "btnode restore --dir DIR --from DIR/generation-\(status.generation) --accept-loss"))
        // A rolled-back member has a finding of its own.
        case .needsNewStore where status.isRolledBack: break
        default: findings.append(Finding(.warning, [name], problem, "retry the repair", again))
        }
      } else if scrub.omittedDamages > 0 || scrub.last.healed < scrub.last.found {
        findings.append(Finding(.warning, [name], "data of \(name) may still be damaged", "verify it again", again))
      } else if scrub.last.found > 0 {
        findings.append(
          Finding(
            .info, [name], "the last check of \(name) found \(scrub.last.found) damaged places, and repaired them",
            "check whether its disk is failing", "smartctl --all DEVICE"))
      }
      findings += status.divergedStores.map { (store: String) -> Finding in
        Finding(
          .critical, [name],
          "the cluster has lost acknowledged changes, which \(name) keeps in its store \(store); the disk of another "
            + "node was probably rolled back",
          "to save the files, restore a copy of the node's directory on a machine that cannot reach the cluster, as "
            + "\"A node has a diverged store\" in the manual's recovery.md shows; then delete that store",
          "btnode restore --dir COPY --from COPY/\(ShellWord.quoted(store)) --set-aside --accept-loss --root-key -")
      }
      let rolledBack: [String] = status.storesSetAside.filter { $0.contains(".rolled-back-") }
      if !rolledBack.isEmpty {
        findings.append(
          Finding(
            rolledBack.count > 2 ? .warning : .info, [name],
            "the disk of \(name) was rolled back, so the node has set its store aside as \(self.list(rolledBack)), "
              + "and takes the data from the other nodes",
            "if you did not start it from a snapshot or a copy, check that its disk keeps synced data; delete the old "
              + "store once the node has caught up, and no data is damaged"))
      }
      let abandoned: [String] = status.storesSetAside.filter {
        !status.divergedStores.contains($0) && !rolledBack.contains($0)
      }
      if !abandoned.isEmpty {
        let hasDamage: Bool = facts.processes.contains {
          $0.directory == process.directory && $0.status?.scrub.damages.isEmpty == false
        }
        var finding: Finding = Finding(
          abandoned.count > 2 ? .warning : .info, [name], "\(name) has set stores aside: \(self.list(abandoned))",
          "look at its disk, and remove them on its machine", "rm -r DIR/\(ShellWord.quoted(abandoned[0]))")
        if hasDamage {
          finding.remedy = "keep them while data is damaged, because they may have its last good copy"
          finding.command = again
        } else if let store = abandoned.first(where: { $0.contains(".replaced-") || $0.contains(".superseded-") }) {
          finding.remedy =
            "after a restore or recovery, they may have files that the cluster lacks; before you delete one, look into "
            + "it with a copy of the node's directory, on a machine that cannot reach the cluster"
          finding.command =
            "btnode restore --dir COPY --from COPY/\(ShellWord.quoted(store)) --set-aside --accept-loss --root-key -"
        }
        findings.append(finding)
      }
      return findings
    }
  }

  // MARK: Limits on space

  /// Directories and owners that use more than their limit. These are remarks, because an owner has set the limit.
  static func exceededSpaceLimits(_ facts: DomainFacts) -> [Finding] {
    let exceeded = facts.spaceLimits.filter { !$0.isCounting && $0.usedByteCount > $0.byteCountMax }
    let limits: [SpaceLimitJSON] = exceeded.map { SpaceLimitJSON($0) }
    return limits.sorted { $0.path < $1.path }.map { limit -> Finding in
      let subject = limit.isOwner ? "the files of \(limit.path) use" : "\(limit.path) uses"
      let (used, allowed) = (Format.size(limit.usedBytes), Format.size(limit.limitBytes))
      // The command for an owner's limit also needs the cluster, which the limit does not name.
      let command = limit.isOwner ? "btrpc help quota set" : "btrpc quota set \(ShellWord.quoted(limit.path)) SIZE"
      return Finding(
        .info, [limit.path], "\(subject) \(used)B, more than the limit of \(allowed)B",
        "remove files, or raise the limit", command)
    }
  }

  /// Clusters that could not keep removed files for their full time. These are remarks, because no write has failed.
  static func earlyDeletions(_ facts: DomainFacts) -> [Finding] {
    facts.earlyDeletions.map { deletions -> Finding in
      let items: String = deletions.itemCount == 1 ? "1 item" : "\(Format.grouped(deletions.itemCount)) items"
      return Finding(
        .info, [deletions.directory],
        "the cluster of \(deletions.directory) deleted \(items) from the trash early to make room, "
          + "most recently at \(Format.time(deletions.lastTime))",
        // The nodes also make room for the storage-only sites that they serve, which 'btrpc df' does not show here.
        "remove files, raise the limit that the nodes' logs name, or add disk space",
        "btrpc df \(ShellWord.quoted(deletions.directory))")
    }
  }

  // MARK: Tasks

  /// How long a new task may remain without progress, in seconds.
  private static let taskIdleSecondsMax = 600

  static func tasks(_ facts: DomainFacts) -> [Finding] {
    (facts.tasks ?? []).compactMap { task in
      let path = ShellWord.quoted(task.path)
      let what = task.kind == .drain ? "taking \(task.path) back from its cluster" : "the \(task.kind) of \(task.path)"
      switch (task.state, task.problem) {
      case (.waiting, let problem):
        // Without a problem, the task waits for its turn.
        return Finding(
          problem == nil ? .info : .warning, [task.path], "\(what) waits\(problem.map { ": \($0)" } ?? "")",
          "it continues when the problem is fixed",
          "btrpc tasks \(path)")
      case (.finished, let problem?) where task.kind == .handover:
        // A stored task may lack the count of the remaining bytes.
        let space: String =
          task.bytesTotal > task.bytesDone ? "\(Format.size(task.bytesTotal - task.bytesDone))B free" : "space"
        return Finding(
          .info, [task.path], "\(what) is incomplete: \(problem)", "it continues when that quota has \(space)",
          "btrpc quota list")
      case (.finished, let problem?):
        let again =
          switch task.kind {
          case .drain: "btrpc node drain \(path)"
          case .rekey: "btrpc rekey \(path)"
          default: "btrpc tasks \(path)"
          }
        return Finding(.warning, [task.path], "\(what) is incomplete: \(problem)", "run it again", again)
      case (.running, _):
        let seconds = facts.now.seconds - task.started.seconds
        guard task.inodesDone == 0, task.bytesDone == 0, seconds > self.taskIdleSecondsMax else { return nil }
        return Finding(
          .warning, [task.path], "\(what) has done nothing for \(Format.duration(.seconds(seconds)))",
          "see its state, and the log of the leader", "btrpc tasks \(path)")
      case (.finished, nil), (.cancelled, _): return nil
      }
    }
  }

  /// The option that selects a cluster; empty for the root directory's.
  static func pathOption(_ directory: String) -> String {
    directory == "/" ? "" : " --path \(ShellWord.quoted(directory))"
  }
}

extension Blocktree_V1_ClusterServiceGetStatusResponse {
  /// The stores that were set aside because they have acknowledged changes that the cluster has lost.
  package var divergedStores: [String] { self.storesSetAside.filter { $0.contains(".diverged-") } }
}
