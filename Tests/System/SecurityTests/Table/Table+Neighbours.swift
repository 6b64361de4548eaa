// SPDX-License-Identifier: Apache-2.0

extension Table {
  static let nodeProof = "blocktree.v1.DiscoveryService/GetNodeProof"

  // swift-format-ignore
  static let neighbours: [CallRows] = [
    CallRows("blocktree.v1.DiscoveryService/Find", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("processes of the root directory",             yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Neighbours.find("/"), why: "The root directory lets others read."),
      Row("processes in a closed directory",             yes, yes, no,  yes,  yes, no,  yes, no,   no,  no,
          try: Neighbours.find("/safe/inner"), why: "As for List: an answer tells what there is."),
    ]),
    CallRows("blocktree.v1.DiscoveryService/ReadCredential", [
      Row("of a person in the root directory",           yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.credential("/ann"), why: "Who somebody is, is no secret among those who can list it."),
      Row("of a person in a closed directory",           yes, yes, no,  yes,  yes, yes, yes, yes,  no,  no,
          try: Neighbours.credential("/safe/zoe"), login: yes,
          why: "Processes have to know who calls them; others learn no more than by Stat."),
    ]),
    CallRows(Table.nodeProof, [
      Row("of a node of the root directory",             yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Neighbours.proof, why: "Every client checks it before its first private call."),
      Row("of a storage-only node",                      yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          at: .vault, try: Neighbours.proof, why: "As above."),
      Row("of a gateway",                                yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          at: .gateway, try: Neighbours.proof, why: "As above."),
    ]),
    CallRows("blocktree.v1.DiscoveryService/ListRoutes", [
      Row("of a process of the root directory",          yes, no,  no,  no,   yes, yes, yes, no,   no,  no,
          try: Neighbours.routes, why: "They name directories that others have asked for."),
      Row("of one that only stores",                     yes, yes, no,  no,   yes, yes, yes, no,   no,  no,
          at: .vault, try: Neighbours.routes,
          why: "For who looks after it: the two owners, and processes beside and above."),
      Row("of a gateway",                                yes, no,  no,  no,   yes, yes, yes, no,   no,  no,
          at: .gateway, try: Neighbours.routes, why: "As above."),
    ]),
    CallRows("blocktree.v1.LinkService/Connect", [
      Row("oneself",                                     yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.connect,
          why: "Whoever may dial a process may be dialled by it. Nobody is dialled for somebody without a name."),
      Row("another person",                              no,  yes, no,  no,   no,  no,  no,  no,   no,  no,
          try: Neighbours.connectAnother, or: ["OFFER_REFUSED"],
          why: "Each asks for itself: what was seen on its way is good for nothing."),
      Row("another person, as the next on the way",      no,  no,  no,  no,   yes, yes, yes, no,   no,  no,
          try: Neighbours.passOn, or: ["OFFER_REFUSED"], ends: ["CONNECTION_NOT_MADE", "PROCESS_NOT_CONNECTED"],
          why: "Processes beside and above pass requests on, which stay signed by who asked. (Another may know the way.)"),
    ]),
    CallRows("blocktree.v1.LinkService/DrainTunnels", [
      Row("through oneself",                             no,  no,  no,  no,   yes, yes, yes, no,   no,  no,
          try: Neighbours.drainTunnels, why: "Processes beside and above relay, and could cut their tunnels anyway."),
    ]),
    CallRows("blocktree.v1.LinkService/ListLinks", [
      Row("of a process of the root directory",          yes, no,  no,  no,   yes, yes, yes, no,   no,  no,
          try: Neighbours.links, why: "They tell who talks with whom."),
      Row("of one that only stores",                     yes, yes, no,  no,   yes, yes, yes, no,   no,  no,
          at: .vault, try: Neighbours.links, why: "As with ListRoutes: for those who look after it."),
      Row("of a gateway",                                yes, no,  no,  no,   yes, yes, yes, no,   no,  no,
          at: .gateway, try: Neighbours.links, why: "As above."),
    ]),
    CallRows("blocktree.v1.RelayService/Call", [
      Row("a program",                                   yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.callProgram, ends: ["NO_SUCH_SERVICE"],
          why: "Programs are told who asks, and judge by themselves. (Here is none.)"),
    ]),
    CallRows("blocktree.v1.RelayService/Send", [
      Row("to a program",                                yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.sendProgram, ends: ["NO_SUCH_SERVICE"], why: "As above."),
    ]),
    CallRows("blocktree.v1.RelayService/Forward", [
      Row("to a member",                                 no,  no,  no,  no,   yes, no,  no,  no,   no,  no,
          try: Neighbours.forward, ends: ["NO_SUCH_SERVICE"], why: "Only members with keys state senders."),
      Row("to a gateway",                                no,  no,  no,  no,   no,  no,  no,  no,   no,  no,
          at: .gateway, try: Neighbours.forward, why: "As above."),
    ]),
    CallRows("blocktree.v1.RelayService/ListHosts", [
      Row("of the root directory",                       yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.listHosts, why: "As for Find, but only for principals."),
    ]),
    CallRows("blocktree.v1.RelayService/Session", [
      Row("without a message",                           yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.messageSession, why: "Messages on it are those of Call and Send."),
    ]),
    CallRows("blocktree.v1.RelayService/Attach", [
      Row("to a process of the root directory",          yes, no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Neighbours.attach,
          why: "Whoever hosts a service gets what others say to it: it takes the directory, or such a mark."),
      Row("to a gateway",                                yes, no,  no,  no,   no,  no,  no,  no,   no,  no,
          at: .gateway, try: Neighbours.attach, why: "As above."),
      Row("without services",                            yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.attachWithoutServices, login: no, why: "The program gets only messages to its own address."),
      Row("without services, to a gateway",              yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          at: .gateway, try: Neighbours.attachWithoutServices, login: no, why: "As above."),
    ]),
    CallRows("blocktree.v1.ExposureService/Expose", [
      Row("at a process of the root directory",          yes, no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Neighbours.expose, ends: ["NOT_EXPOSED"], why: "As for Attach. (Here is no reverse connection.)"),
    ]),
    CallRows("blocktree.v1.ExposureService/CheckExposed", [
      Row("a server",                                    yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.checkExposed, ends: ["NOT_EXPOSED"], why: "As for Call. (Here is none.)"),
    ]),
    CallRows("blocktree.v1.RelayService/WatchActors", [
      Row("an open file of another person",              yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.watch, why: "Whoever was told the address is told of the end, and of nothing else."),
    ]),
  ]

  // swift-format-ignore
  static let invitations: [CallRows] = [
    CallRows("blocktree.v1.InvitationService/Invite", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("a person, at a process",                      yes, yes, yes, yes,  yes, yes, yes, yes,  yes, no,
          try: Neighbours.invite,
          why: "The process passes messages on. Who may issue a credential is judged where that is put into the tree."),
    ]),
    CallRows("blocktree.v1.InvitationService/Join", [
      Row("without an invitation",                       no,  no,  no,  no,   no,  no,  no,  no,   no,  no,
          try: Neighbours.joinUninvited, why: "Nobody learns whether there are any."),
      Row("with one",                                    yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Neighbours.joinInvited, why: "Whoever has the code has no credential yet, and was asked to come."),
    ]),
  ]

  // swift-format-ignore
  static let everyServer: [CallRows] = [
    CallRows("grpc.health.v1.Health/Check", [
      //                                                 root dir  any  key   proc stor gate else  gues anon
      Row("whether the process serves",                  yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Neighbours.checkHealth, why: "Whoever reaches it can tell anyhow."),
    ]),
    CallRows("grpc.health.v1.Health/Watch", [
      Row("whether the process serves",                  yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Neighbours.watchHealth, why: "As above."),
    ]),
    CallRows("grpc.reflection.v1.ServerReflection/ServerReflectionInfo", [
      Row("which services there are",                    yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Neighbours.reflect, why: "The schema is public."),
    ]),
    CallRows("grpc.reflection.v1alpha.ServerReflection/ServerReflectionInfo", [
      Row("which services there are",                    yes, yes, yes, yes,  yes, yes, yes, yes,  yes, yes,
          try: Neighbours.reflect, why: "As above."),
    ]),
  ]
}
