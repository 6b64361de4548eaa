// SPDX-License-Identifier: Apache-2.0

extension Table {
  // swift-format-ignore
  static let webLinks: [CallRows] = [
    CallRows("blocktree.v1.WebLinkService/MakeWebLink", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("to a file that all may read",                 yes, yes, yes, yes,  no,  no,  no,  no,   yes, no,
          try: WebLinkCalls.make("/shop/list"), why: "A person could also send a copy."),
      Row("to a file in a closed directory",             no,  yes, no,  yes,  no,  no,  no,  no,   no,  no,
          try: WebLinkCalls.make("/safe/letter"), why: "Keys do not count, but /kim is also in the access list."),
    ]),
    CallRows("blocktree.v1.WebLinkService/ListWebLinks", [
      Row("to a private file",                           yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: WebLinkCalls.list, why: "A link names a path."),
    ]),
    CallRows("blocktree.v1.WebLinkService/WithdrawWebLink", [
      Row("that the file's owner has made",              yes, yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: WebLinkCalls.withdraw, why: "Reading the file is not enough."),
    ]),
    CallRows("blocktree.v1.WebLinkService/OpenWebLink", [
      Row("with the right token",                        no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: WebLinkCalls.open, or: ["NOT_FOUND"], why: "A token gives no permission in the domain."),
    ]),
  ]
}
