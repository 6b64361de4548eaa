// SPDX-License-Identifier: Apache-2.0

// Hides changes of the machine's network from a program that preloads this library.
//
// Chromium aborts its requests with ERR_NETWORK_CHANGED when any interface gains or loses an address, even requests to
// the loopback address. The tests of firewalls add interfaces while browsers run, and so do containers and VPNs.

#include <linux/netlink.h>
#include <sys/socket.h>
#include <sys/syscall.h>
#include <unistd.h>

int bind(int descriptor, const struct sockaddr *address, socklen_t length) {
  struct sockaddr_nl unsubscribed;
  if (length == sizeof unsubscribed && address->sa_family == AF_NETLINK) {
    unsubscribed = *(const struct sockaddr_nl *)address;
    unsubscribed.nl_groups = 0;
    address = (const struct sockaddr *)&unsubscribed;
  }
  return syscall(SYS_bind, descriptor, address, length);
}
