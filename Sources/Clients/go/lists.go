// SPDX-License-Identifier: Apache-2.0

package blocktree

func contains[T comparable](list []T, wanted T) bool {
	for _, one := range list {
		if one == wanted {
			return true
		}
	}
	return false
}

// filter returns a new list.
func filter[T any](list []T, isKept func(T) bool) (kept []T) {
	for _, one := range list {
		if isKept(one) {
			kept = append(kept, one)
		}
	}
	return kept
}

func firstOf[T any](list []T, countMax int) []T {
	if len(list) > countMax {
		return list[:countMax]
	}
	return list
}

func lastOf[T any](list []T, countMax int) []T {
	if len(list) > countMax {
		return list[len(list)-countMax:]
	}
	return list
}
