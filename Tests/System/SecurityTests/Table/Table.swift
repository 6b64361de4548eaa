// SPDX-License-Identifier: Apache-2.0

/// The permissions of all calls: one row for each case of each call, and a column for each kind of caller.
///
/// One rule is behind all of it: **no call gives more than the filesystem service.** A caller can do, see or learn by
/// any call at most what the filesystem service allows the same caller by path. So read ``filesystem`` first, and
/// compare the other tables with it.
///
/// `no` means PERMISSION_DENIED, and that nothing was done or revealed. Two more kinds of caller are tried with every
/// row: a user whose credential was removed, and a principal of another domain. Both fail in the handshake, or, where
/// another cluster stored the credential, at the first call.
///
/// A device and a login of the root directory's owner are tried, too. The device has the column `root`. The login has
/// neither the keys nor the powers of its person, so it may do only what every person may, and only with files.
///
/// | column | is |
/// | --- | --- |
/// | `root` | the owner of the root directory |
/// | `dir` | the owner of the directory that the call is about, `/dora` |
/// | `any` | a person with a credential and no more |
/// | `key` | a person with the key of `/safe` |
/// | `proc` | a process of the root directory's cluster, with both marks |
/// | `stor` | a process of that cluster with the sector mark alone, which only stores |
/// | `gate` | a process of that cluster with the filesystem mark alone, a gateway |
/// | `else` | a process of another directory, `/site` |
/// | `gues` | a person whose credential another cluster stores |
/// | `anon` | an anonymous caller |
enum Table {
  static let calls: [CallRows] =
    filesystem + transactions + webLinks + changingShares + sectors + clusters + members + neighbours + invitations
    + everyServer

  static func isOpenToLogins(_ call: SchemaCall) -> Bool {
    let parts: [String] = [
      "grpc.", "FilesystemService/", "WebLinkService/", "DiscoveryService/",
      "ClusterService/GetStatus", "LinkService/Connect", "SectorService/ReadRecords", "SectorService/Status",
    ]
    return parts.contains { call.name.contains($0) }
  }
}

// Short names keep the columns of the table narrow.
let yes = Cell.yes
let no = Cell.no
