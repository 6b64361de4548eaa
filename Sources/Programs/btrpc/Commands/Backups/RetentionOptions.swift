// SPDX-License-Identifier: Apache-2.0

internal import Administration
internal import ArgumentParser

/// The command-line options for `BackupRetention`.
struct RetentionOptions: ParsableArguments {
  @Option(help: ArgumentHelp("Keep the latest n backups.", valueName: "n"))
  var keepLast: Int?
  @Option(help: ArgumentHelp("Keep n hourly backups.", valueName: "n"))
  var keepHourly: Int?
  @Option(help: ArgumentHelp("Keep n daily backups.", valueName: "n"))
  var keepDaily: Int?
  @Option(help: ArgumentHelp("Keep n weekly backups.", valueName: "n"))
  var keepWeekly: Int?
  @Option(help: ArgumentHelp("Keep n monthly backups.", valueName: "n"))
  var keepMonthly: Int?
  @Option(help: ArgumentHelp("Keep n yearly backups.", valueName: "n"))
  var keepYearly: Int?

  private static let countMax = 100_000

  func validate() throws {
    let all = [
      self.keepLast, self.keepHourly, self.keepDaily, self.keepWeekly, self.keepMonthly, self.keepYearly,
    ]
    guard all.allSatisfy({ (0...Self.countMax).contains($0 ?? 0) }) else {
      throw ValidationError("Keep 0 to \(Self.countMax).")
    }
  }

  /// Nil if none of the options was given.
  var retention: BackupRetention? {
    let periods: [(BackupPeriod, Int?)] = [
      (.hour, self.keepHourly), (.day, self.keepDaily), (.week, self.keepWeekly), (.month, self.keepMonthly),
      (.year, self.keepYearly),
    ]
    guard self.keepLast != nil || periods.contains(where: { $0.1 != nil }) else { return nil }
    var retention = BackupRetention(last: self.keepLast ?? 0)
    for (period, count) in periods { retention.periods[period] = count }
    return retention
  }

  /// A rule with the given options, and the other counts of a former rule, if there is one.
  func applied(to former: BackupRetention?) -> BackupRetention {
    guard let former else { return self.retention ?? .standard }
    return BackupRetention(
      last: self.keepLast ?? former.last, periods: former.periods.merging(self.retention?.periods ?? [:]) { $1 })
  }
}

extension BackupPeriod: ExpressibleByArgument {}
