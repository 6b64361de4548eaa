// SPDX-License-Identifier: Apache-2.0

import BlocktreeClient
import BlocktreeSchema
import Foundation

extension Table {
  // swift-format-ignore
  static let transactions: [CallRows] = [
    CallRows("blocktree.v1.FilesystemService/ReadFiles", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("a file for everybody",                        yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Transactions.read("list", in: "/shop"), why: "As for Read."),
      Row("that one, and a file for its owner alone",    yes, yes, no,  no,   yes, no,  yes, no,   no,  no,
          try: Transactions.read("list", "diary", in: "/shop"), why: "One unreadable file fails the call."),
      Row("a file for everybody, in a closed directory", yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Transactions.read("safe/letter"), why: "The directories below the base count, too."),
      Row("an absent name in a closed directory",        yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Transactions.read("safe/nothing"), why: "As for Stat."),
      Row("all files of a closed directory",             yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Transactions.read(in: "/safe/inner"), why: "As for List."),
    ]),
    CallRows("blocktree.v1.FilesystemService/Transact", [
      Row("writes a file of another person",             no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Transactions.write(in: "/shop", mode: 0o644), why: "As for Write."),
      Row("one that all may write, in a closed one",     no,  yes, no,  yes,  no,  no,  no,  no,   no,  no,
          try: Transactions.write(in: "/safe", mode: 0o666), why: "As for Write."),
      Row("writes a new file in a closed directory",     no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Transactions.make(.write(Data([1])), in: "/safe"), why: "As for Write."),
      Row("removes a file of another person",            no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Transactions.remove, why: "As for Remove."),
      Row("renames a file of another person, to /drop",  no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Transactions.rename, why: "As for Rename."),
      Row("renames from /drop into another's directory", no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Transactions.renameInto, why: "As for Rename."),
      Row("makes a directory in another's directory",    no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Transactions.make(.makeDirectory(true), in: "/shop"), why: "As for MakeDirectory."),
      Row("writes in /drop, and in another's directory", no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Transactions.twoSteps, why: "One refused step fails all."),
      Row("checks a private file in an open directory",  yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Transactions.checkPrivateFile, why: "A check tells no more than Stat."),
      Row("checks a token in a closed directory",        yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Transactions.checkToken(of: "safe/letter"), why: "As for Stat."),
      Row("checks a name in a closed directory",         yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Transactions.check("safe/letter", .exists(true)), why: "As for Stat."),
      Row("checks an absence in a closed directory",     yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Transactions.check("safe/nothing", .exists(false)), why: "As for Stat."),
      Row("checks a lock in a closed directory",         yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Transactions.check("safe/letter", .lockToken(1)), ends: ["FENCED"],
          why: "As for Stat. (The file has no such lock.)"),
    ]),
  ]
}
