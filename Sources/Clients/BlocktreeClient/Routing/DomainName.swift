// SPDX-License-Identifier: Apache-2.0

internal import Resolver
internal import Trust

extension Profile {
  /// The domain's DNS name, if the profile has one. If none of the profile's processes can be reached, the client looks
  /// up processes of the domain's root directory: through the SRV records of `_blocktree._tcp` below this name, or else
  /// through the addresses of the name itself, at port 7777.
  ///
  /// DNS answers are not trusted: as at every other address, the client accepts only a process of the domain.
  public var dns: String? { self.domainDNSName?.description }

  /// This profile with another DNS name; nil for none.
  public func finding(by dnsName: String?) throws(ProfileError) -> Profile {
    Profile(
      root: self.root, caller: self.caller, authority: self.authority, startingPoints: self.startingPoints,
      dnsName: try dnsName.map { (name: String) throws(ProfileError) in try Self.dnsName(name, in: "--dns") },
      directory: self.directory)
  }

  /// Saves the domain's DNS name in a profile directory, or removes it if nil.
  ///
  /// The change is durable when this returns.
  package static func setDNS(_ name: String?, in directory: String) throws(ProfileError) {
    try PrivateFiles.requirePrivate(directory: directory)
    let file = "\(directory)/\(FileName.description)"
    let name = try name.map { (name: String) throws(ProfileError) in try self.dnsName(name, in: file) }
    try PrivateFiles.withLock(on: directory) { () throws(ProfileError) in
      let former = try ProfileDescription(readingFrom: file)
      let processes = former.processes.map { Process(path: $0.path, addresses: $0.addresses) }
      let text: String
      do {
        text = try ProfileDescription(path: former.path, processes: processes, dns: name).encoded()
      } catch {
        throw ProfileError(file, .malformed("\(error)"))
      }
      try PrivateFiles.write(text, to: file)
      try PrivateFiles.synchronizeDirectory(directory)
    }
  }

  static func dnsName(_ name: String, in file: String) throws(ProfileError) -> DNSName {
    do {
      return try DNSName(parsing: name)
    } catch {
      throw ProfileError(file, .malformed("\(error)"))
    }
  }
}
