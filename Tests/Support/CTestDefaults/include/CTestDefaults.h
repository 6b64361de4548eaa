/* SPDX-License-Identifier: Apache-2.0 */
/* This target declares nothing: it acts when the test program is loaded. */
