/* SPDX-License-Identifier: Apache-2.0 */
#ifndef BLOCKTREE_CARES_SHIM_H
#define BLOCKTREE_CARES_SHIM_H

/* Later versions of c-ares prefer other functions; those that are used here are in all of them. */
#define CARES_NO_DEPRECATED

#include <ares.h>
#include <netinet/in.h>
#include <sys/eventfd.h>

/* Later versions define statuses as an enum, which Swift cannot compare with the int that the functions return. */
static const int DNS_SUCCESS = ARES_SUCCESS;
static const int DNS_ENODATA = ARES_ENODATA;
static const int DNS_ENOMEM = ARES_ENOMEM;
static const int DNS_ENOTFOUND = ARES_ENOTFOUND;
static const int DNS_ETIMEOUT = ARES_ETIMEOUT;

#endif
