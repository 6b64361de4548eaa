// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Node
internal import Transport
internal import Trees
internal import Trust

/// The steps that follow when a restored store is in place: the report, the owner's profile, and advice. The restore's
/// journal stores this value, so that a repeated command can perform them.
struct RestoreConclusion: Codable {
  private struct Owner: Codable {
    let path: String
    let hasFormerKeys: Bool
    /// Nil if the profile stays in the node's directory.
    let profile: OwnerProfileInstaller.Destination?
  }

  private struct NewNode: Codable {
    let path: String
    let listen: String
    let address: String
  }

  /// The options that decide the result. A command with other options is a new restore.
  let options: [String]
  private let report: [String]
  private let owner: Owner?
  private let newNode: NewNode?
  /// The arguments of `btrpc login add` for each web login of the backup. Nil in a journal without this list.
  private let logins: [String]?
  /// The directory of the restored cluster, if that is a site.
  private let site: String?
  /// The sites directly below the restored cluster. Nil in a journal without this list.
  private let sitesBelow: [String]?

  private static let listedLoginCountMax: Int = 1_000
  private static let listedSiteCountMax: Int = 20

  /// - Parameter profile: where to move the owner's profile, if the restore has made one.
  init(_ result: ClusterRestoration.Result, options: [String], profile: OwnerProfileInstaller.Destination?) {
    self.options = options
    self.report = RestoreReport(result).lines
    self.owner = result.recreatedOwner.map {
      Owner(path: "\($0.path)", hasFormerKeys: $0.hasFormerKeys, profile: profile)
    }
    self.newNode = result.recreatedProcess.map {
      NewNode(path: "\(result.process)", listen: "\($0.listen)", address: "\($0.address)")
    }
    let home: TreePath = result.process.parent ?? .root
    self.site = home.isRoot ? nil : home.description
    let nodes: [ClusterRestoration.PrincipalInBackup] = result.principals.filter { $0.storesData }
    let directories: Set<TreePath> = Set(nodes.compactMap { $0.path.parent })
    self.sitesBelow = directories.filter { home.isAncestor(of: $0) }.sorted().map { $0.description }
    // An owner who gets new keys loses all logins.
    let replacedOwner: TreePath? = result.recreatedOwner?.hasFormerKeys == false ? result.recreatedOwner?.path : nil
    self.logins = result.principals.compactMap { (principal: ClusterRestoration.PrincipalInBackup) -> String? in
      guard let login = principal.login, principal.invalidation == nil || login.person == replacedOwner else {
        return nil
      }
      let device: String = login.name == "web" ? "" : " --device \(ShellWord.quoted(login.name))"
      return ShellWord.quoted("\(login.person)") + device
    }
  }

  /// Idempotent.
  func perform(in directory: NodeDirectory, storeSetAside: String?, unit: SystemdUnit?) async {
    for line in self.report { Output.line(line) }
    if let storeSetAside {
      Output.line("the former store is in \(storeSetAside); keep it until you are sure that you miss no newer file")
    }
    Output.line("")
    if let node = self.newNode {
      Output.line(
        "\(node.path) has new keys, and listens on \(node.listen); other machines connect to \(node.address).")
    }
    var profile: OwnerProfileInstaller.LocationWithAdvice = .init(path: directory.profile)
    if let owner = self.owner {
      if let destination = owner.profile {
        profile = await OwnerProfileInstaller(directory: directory).install(at: destination)
      }
      Output.line(
        owner.hasFormerKeys
          ? "\(profile.path) is the profile of \(owner.path), with its old keys."
          : "\(profile.path) is a new profile of \(owner.path). Old profiles of that user are refused from now on.")
      if !owner.hasFormerKeys {
        Output.line("If you have key-isolated directories, keep a copy of it: the next restore needs its keys.")
      }
      if let advice = profile.advice { Output.line(advice) }
    }
    self.printNextSteps(in: directory, profile: self.owner == nil ? nil : profile.path, unit: unit)
  }

  private func printNextSteps(in directory: NodeDirectory, profile: String?, unit: SystemdUnit?) {
    let asOwner: [String] = ActingUser(owning: directory.path).otherUserID.map { ["sudo", "-u", "#\($0)"] } ?? []
    let start: [String] =
      unit.map(OwnerProfileInstaller.startCommand) ?? asOwner + ["btnode", "run", "--dir", directory.path]
    let btrpc: String = profile.map { "btrpc --profile \(ShellWord.quoted($0))" } ?? "btrpc"
    let unless: String = profile == nil ? ", unless your profile still has the schedule" : ""
    Output.line(
      """

      Start the node:      \(start.map(ShellWord.quoted).joined(separator: " "))
      Look around:         \(btrpc) ls /
      Resume backups:      \(btrpc) backup schedule FOLDER\(unless)
      Back up now:         \(btrpc) backup create FOLDER
      Surviving nodes:     btnode rejoin --dir DIR, on each other member of this cluster, while it is stopped
      Lost for good:       \(btrpc) node remove PATH, for each other node
      """)
    if let site = self.site {
      let command: String = "\(btrpc) check --remove \(ShellWord.quoted(site))"
      Output.line(Terminal.escaped("Names of lost files: \(command), once the node runs"))
    }
    if let node = self.newNode {
      Output.line(
        """
        Other users:         btrpc profile address \(node.address)
        In others' hands:    \(btrpc) rekey /, if a stranger may have the lost machine
        """)
    }
    self.printSiteSteps(btrpc: btrpc)
    guard let logins = self.logins, !logins.isEmpty else { return }
    Output.line("")
    Output.line(
      "Backups have no web passwords. If the web server's machine is lost, replace the logins on the new one:")
    for login in logins.prefix(Self.listedLoginCountMax) {
      Output.line(Terminal.escaped("  \(btrpc) login add \(login) --replace"))
    }
    if logins.count > Self.listedLoginCountMax { Output.line("  and \(logins.count - Self.listedLoginCountMax) more") }
  }

  private func printSiteSteps(btrpc: String) {
    guard let sites = self.sitesBelow, !sites.isEmpty else { return }
    let listed: String = sites.prefix(Self.listedSiteCountMax).joined(separator: ", ")
    let more: String = sites.count > Self.listedSiteCountMax ? " and others" : ""
    Output.line("")
    Output.line(Terminal.escaped("This restore does not include the sites \(listed)\(more)."))
    Output.line("If a site is lost, too, start this node, and follow the steps of '\(btrpc) doctor'.")
    let address: String = self.newNode?.address ?? "HOST:PORT"
    Output.line("If this node's address has changed, add this to node.json on the sites' nodes, and restart them:")
    Output.line("  \"cluster\": {\"seeds\": [\"\(address)\"]}")
  }
}
