// SPDX-License-Identifier: Apache-2.0

internal import BlocktreeClient
internal import Resolver
internal import Trust

/// Addresses where members of a cluster may answer, from profiles, settings and DNS. They lead to members that joined
/// after a backup. A node at such an address must prove its path.
struct MemberHints: Sendable {
  private var addresses: [NetworkAddress] = []
  private var names: Set<DNSName> = []
  private var resolver: ResolverConfiguration = ResolverConfiguration()

  /// Takes the seeds and the DNS name in the node's settings, and the addresses of the profile in its directory.
  init(_ directory: NodeDirectory, environment: [String: String], root: RootCertificate) {
    if let settings = try? NodeConfiguration(flags: [:], environment: environment, file: nil, directory: directory) {
      self.addresses = settings.seeds
      self.resolver.servers = settings.nameServers
      if let name = settings.domainName { self.names.insert(name) }
    } else if let servers = environment["BLOCKTREE_DNS_SERVERS"] {
      self.resolver.servers = (try? ResolverConfiguration.commaSeparatedServers(parsing: servers)) ?? []
    }
    self.addProfile(at: directory.profile, root: root)
  }

  /// Ignores a profile that is missing or belongs to another domain.
  mutating func addProfile(at directory: String, root: RootCertificate) {
    guard let profile = ProfileAddresses(in: directory, root: root) else { return }
    self.addresses += profile.addresses
    if let name = profile.dnsName { self.names.insert(name) }
  }

  /// All addresses, each once. A failed lookup counts like a node that does not answer.
  func resolved() async -> [NetworkAddress] {
    var all: [NetworkAddress] = self.addresses
    var random: SystemRandomNumberGenerator = SystemRandomNumberGenerator()
    for name in self.names {
      let found: [ResolvedAddress]? = try? await Resolver(self.resolver).processAddresses(of: name, using: &random)
      all += (found ?? []).compactMap { try? NetworkAddress(host: $0.ipAddress, port: $0.port) }
    }
    var seen: Set<NetworkAddress> = []
    return all.filter { seen.insert($0).inserted }
  }
}
