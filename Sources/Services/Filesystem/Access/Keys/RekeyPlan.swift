// SPDX-License-Identifier: Apache-2.0

internal import Sectors
internal import Trust

/// Decides whether a run of a rekey task must walk its tree, by asking the clusters instead.
struct RekeyPlan: Sendable {
  enum Step: Sendable {
    case walk
    /// The removed principal has never had a key in the clusters that have answered.
    case skipWalk
    /// Another walk would get no further than the last one.
    case wait
  }

  let step: Step
  /// The error about the clusters that have not answered; nil if all have.
  let silence: FilesystemError?

  init(_ progress: TaskProgress, _ core: Filesystem) async throws(FilesystemError) {
    let memory: RekeyMemory = progress.rekeyMemory
    let maySkipWalk: Bool =
      memory.maySkipWalk && core.role.replica(of: core.sectors.generation).map(KeyUse.isComplete) == true
    let key: Digest32? = maySkipWalk ? progress.record.revokedPrincipal?.keyID : nil
    guard key != nil || !memory.missed.isEmpty else {
      progress.updateRekeyMemory { $0.silentSite = nil }
      (self.step, self.silence) = (.walk, nil)
      return
    }
    let survey: ClusterSurvey<Bool> = try await ClusterSurvey(core, skipping: memory.settled) {
      volume throws(SectorError) in
      do throws(SectorError) {
        let use: KeyUse = try await volume.use(of: key, for: core.identity)
        return (use.mayBeUsed, use.children)
      } catch {
        if FilesystemError.sector(error).isOutage { throw error }
        // A walk names the files that it cannot read.
        return (true, [])
      }
    }
    self.silence = survey.silent.keys.min().map { .sector(.unreachable($0)) }
    if let site = survey.silent.values.min() { progress.set(step: "waiting for the cluster that stores \(site)") }
    if key != nil {
      self.step = survey.answers.contains(true) ? .walk : .skipWalk
    } else {
      self.step = memory.missed.isSubset(of: survey.silent.keys) ? .wait : .walk
    }
    progress.updateRekeyMemory { ($0.settled, $0.silentSite) = (survey.settled, survey.silent.values.min()) }
  }
}

extension FilesystemError {
  /// Whether a cluster cannot serve for now.
  var isOutage: Bool {
    switch self {
    case .parentUnreachable, .sector(.unreachable), .sector(.frozen), .sector(.busy), .sector(.notServing): true
    default: false
    }
  }
}
