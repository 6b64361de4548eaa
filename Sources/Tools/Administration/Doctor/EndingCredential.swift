// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import FoundationEssentials
internal import Trees
internal import Trust

/// A stored credential that ends soon, or has ended.
struct EndingCredential: Sendable {
  private enum Stage: CaseIterable {
    case soon
    case recent
    /// Only a remark, because a guest's credential may be meant to end.
    case longAgo
  }

  private static let recentSeconds: Int64 = 31 * 86_400

  let path: String
  let end: Timestamp
  /// The user of a login; nil for other credentials.
  let loginUser: String?

  /// The ending credentials among the stored ones. A login ends with its user at the latest, and stands in for the
  /// user, who may have no profile to renew.
  private static func find(among credentials: [VerifiedCredential], now: Timestamp) -> [EndingCredential] {
    var ends: [TreePath: Date] = [:]
    for credential in credentials
    where Profile.warningTime(of: credential.validity).timeIntervalSince1970 <= Double(now.seconds) {
      ends[credential.path] = credential.notAfter
    }
    let usersWithLogins: Set<TreePath> = Set(credentials.filter(\.isLogin).map(\.actingPath))
    return credentials.compactMap { credential -> EndingCredential? in
      let user: TreePath? = credential.isLogin ? credential.actingPath : nil
      guard !usersWithLogins.contains(credential.path),
        let end = [ends[credential.path], user.flatMap { ends[$0] }].compactMap(\.self).min()
      else { return nil }
      return EndingCredential(
        path: credential.path.description, end: Timestamp(clampingSeconds: end.timeIntervalSince1970),
        loginUser: user?.description)
    }
  }

  /// One finding for each stage and remedy. Leaves out the caller and the nodes, which are checked directly.
  static func findings(_ facts: DomainFacts) -> [Finding] {
    let checked: Set<[UInt8]> = Set(
      (facts.processes.map(\.path) + [facts.caller]).compactMap { $0.map { Array($0.utf8) } })
    let ending: [EndingCredential] = self.find(among: facts.credentials, now: facts.now)
      .filter { !checked.contains(Array($0.path.utf8)) }
    return Stage.allCases.flatMap { stage -> [Finding] in
      let due: [EndingCredential] = ending.filter { $0.stage(at: facts.now) == stage }
      return [due.filter { $0.loginUser != nil }, due.filter { $0.loginUser == nil }].compactMap {
        self.finding(about: $0, stage)
      }
    }
  }

  private func stage(at now: Timestamp) -> Stage {
    if now.seconds <= self.end.seconds { return .soon }
    return now.seconds - self.end.seconds <= Self.recentSeconds ? .recent : .longAgo
  }

  /// - Parameter group: either only logins, or none.
  private static func finding(about group: [EndingCredential], _ stage: Stage) -> Finding? {
    guard let first = group.map(\.end).min()?.day, let last = group.map(\.end).max()?.day else { return nil }
    let (paths, isOne): ([String], Bool) = (group.map(\.path), group.count == 1)
    let severity: Finding.Severity = stage == .longAgo ? .info : .warning
    let verb: String = stage != .soon ? "ended" : isOne ? "ends" : "end"
    let when: String = first == last ? "on \(first)" : "between \(first) and \(last)"
    let (plural, rest): (String, String) = (isOne ? "" : "s", "\(Diagnosis.list(paths)) \(verb) \(when)")
    var seen: Set<[UInt8]> = []
    let users: [String] = group.compactMap(\.loginUser).filter { seen.insert(Array($0.utf8)).inserted }
    if users.isEmpty {
      return Finding(
        severity, paths, "the credential\(plural) of \(rest)",
        "remove \(isOne ? "it" : "each") if it is unused, or renew its profile and connect once",
        "btrpc --profile PROFILE profile renew --authority OWNERS-PROFILE")
    }
    return Finding(
      severity, paths, "the login\(plural) \(rest)",
      "renew \(isOne ? "it" : "them") on the web server's machine; users who have a profile must also renew that",
      "btrpc login renew \(users.map(ShellWord.quoted).joined(separator: " "))")
  }
}
