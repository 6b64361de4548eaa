// SPDX-License-Identifier: Apache-2.0

// This target declares nothing. It takes effect when a program links it.
