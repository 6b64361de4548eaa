// SPDX-License-Identifier: Apache-2.0

import Administration
import ArgumentParser
import Foundation
import TestSupport
import Testing
import Trees
import Trust

@testable import Backups
@testable import BlocktreeClient
@testable import btrpc

@Suite("The profile's memory of backup targets")
struct BackupTargetTests {
  private let scratch: Scratch
  private var profile: String { "\(self.scratch.path)/profile" }

  init() throws {
    self.scratch = try Scratch()
    mkdir(self.profile, 0o700)
  }

  private func opens(_ name: String, _ admission: RememberedTarget.Admission = .firstUse) async throws -> Bool {
    let path = "\(self.scratch.path)/\(name)"
    let target = RememberedTarget(.folder(path), targetProfile: nil, profile: self.profile)
    do { _ = try await target.open(LocalBackupLocation(path), for: "", admission) } catch is CommandFailure {
      return false
    }
    return true
  }

  private func move(_ name: String, to other: String) throws {
    try FileManager.default.moveItem(atPath: "\(self.scratch.path)/\(name)", toPath: "\(self.scratch.path)/\(other)")
  }

  @Test("an empty folder or another disk needs consent, under any spelling, and disks can then take turns")
  func identity() async throws {
    #expect(try await [self.opens("usb", .existing), self.opens("usb"), self.opens("other")] == [false, true, true])
    try self.move("usb", to: "first")
    mkdir("\(self.scratch.path)/usb", 0o700)
    symlink("usb", "\(self.scratch.path)/link")
    for name in ["usb", "./usb", "other/../usb", "link"] { #expect(try await !self.opens(name), "\(name)") }
    #expect(try await self.opens("usb", .newTarget))
    try self.move("usb", to: "second")
    for disk in ["first", "other", "second"] {
      try self.move(disk, to: "usb")
      #expect(try await self.opens("usb", .existing) == (disk != "other"))
      try self.move("usb", to: disk)
    }
  }

  @Test("a new target that names another machine is refused, but one that exists is used")
  func otherMachine() async throws {
    let remote = ["sftp://me@nas/backups", "s3://bucket", "me@nas:backups", "me@nas:", "nas:/backups"]
    for text in remote + ["12:30", "nas:backups", "./nas:/backups", "/mnt/me@nas:/a", "me@nas"] {
      #expect(BackupTarget(argument: text)?.namesOtherMachine == remote.contains(text), "\(text)")
    }
    let place = LocalBackupLocation("\(self.scratch.path)/nas:")
    let target = RememberedTarget(
      .folder(place.storePath, colonSpelling: "nas:/"), targetProfile: nil, profile: self.profile)
    await #expect(throws: CommandFailure.self) { try await target.open(place, for: "", .newTarget) }
    _ = try await BackupStore.openOrCreate(at: place)
    _ = try await target.open(place, for: "", .firstUse)
  }

  @Test("a plan protects a target without an identity, which gets one when it is back")
  func earlierRelease() async throws {
    let place = LocalBackupLocation("\(self.scratch.path)/usb")
    try BackupPlans.change(self.profile) { $0 = [BackupPlan(target: place.storePath, since: 0)] }
    #expect(try await !self.opens("usb"))
    _ = try await BackupStore.openOrCreate(at: place)
    #expect(try await self.opens("usb", .existing))
    #expect(try await BackupStoreIdentity.read(at: place) != nil)
  }

  @Test("a plan prunes no backup that another plan for the same cluster and target keeps")
  func sharedRetention() throws {
    var plans: [BackupPlan] = ["/kept", "/./kept", "/other"].map { BackupPlan(target: $0, since: 0) }
    plans[0].keep = BackupRetention(last: 2, periods: [.day: 1])
    plans[1].keep = BackupRetention(periods: [.day: 30])
    plans[1].memory.generation = 1
    try BackupPlans.change(self.profile) { $0 = plans }
    let target: RememberedTarget = .init(.folder("/kept"), targetProfile: nil, profile: self.profile)
    #expect(try target.retention(of: plans[0], generation: 2) == plans[0].keep)
    #expect(try target.retention(of: plans[0], generation: 1) == BackupRetention(last: 2, periods: [.day: 30]))
  }

  @Test("a site's own plan prunes no backup that the domain's plan keeps")
  func siteRetention() throws {
    var plans = [BackupPlan(target: "/kept", since: 0), BackupPlan(target: "/kept", since: 0)]
    var site = BackupPlan.Site(try TreePath(parsing: "/site"), since: 0)
    site.memory.generation = 2
    plans[0].memory.generation = 1
    plans[0].sites = [site]
    plans[1].path = "/site"
    plans[1].keep = BackupRetention(last: 1)
    try BackupPlans.change(self.profile) { $0 = plans }
    let target: RememberedTarget = .init(.folder("/kept"), targetProfile: nil, profile: self.profile)
    #expect(try target.retention(of: plans[1], generation: 2) == plans[0].keep.union(plans[1].keep))
  }

  @Test("each profile has its own timer, whose commands quote its path")
  func timer() {
    let usual = BackupTimer(program: "/bin/btrpc", profile: "/nowhere/.config/blocktree", home: "/nowhere")
    let odd = BackupTimer(program: "/bin/btrpc", profile: "/a \"b\" 5%", home: "/nowhere")
    #expect(usual.name == "btrpc-backup" && odd.name.hasPrefix("btrpc-backup-"))
    #expect(odd.name != BackupTimer(program: "/bin/btrpc", profile: "/a", home: "/nowhere").name)
    #expect(odd.serviceUnit.contains(#"ExecStart=":/bin/btrpc" --profile "/a \x22b\x22 5%%" backup run"#))
    #expect(odd.cronLine == #"*/15 * * * * /bin/btrpc --profile '/a "b" 5\%' backup run"#)
  }

  @Test("a schedule keeps everything that its command does not name")
  func schedule() async throws {
    var plan = BackupPlan(target: "/kept", since: 1)
    (plan.every, plan.trialEvery, plan.temporary, plan.targetProfile) = (.week, .year, "/room", "/friend")
    plan.keep = BackupRetention(last: 10, periods: [.month: 36])
    func changed(_ options: String...) async throws -> BackupPlan {
      try await BackupSchedule.asyncParse(options).changed(
        BackupPlan(target: "/./kept", since: 2), at: .folder("/./kept"), among: [plan])
    }
    #expect(try await changed() == plan)
    #expect(try await changed("--every", "hour").every == .hour)
    #expect(try await changed("--except", "/a/", "--except", "/b").except == ["/a", "/b"])
    #expect(try await changed("--keep-daily", "3").keep == BackupRetention(last: 10, periods: [.month: 36, .day: 3]))
    await #expect(throws: ValidationError.self) { try await changed("--keep-last", "0", "--keep-monthly", "0") }
  }
}
