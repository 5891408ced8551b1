// Package spelling suggests corrections for misspelled names.
package spelling

import "strings"

// Nearest returns the known name that is most similar to a misspelled name, or "" if no name is similar.
// It ignores case, spaces, hyphens and underscores, and tolerates up to two wrong letters.
func Nearest(name string, known []string) string {
	const (
		maxDistance     = 2
		minAbbreviation = 3 // letters
	)

	best := ""
	bestDistance := maxDistance + 1
	for _, candidate := range known {
		short := plainLetters(name)
		long := plainLetters(candidate)
		if len(short) > len(long) {
			short, long = long, short
		}

		distance := editDistance(short, long)
		// An abbreviation, such as env for environment, counts as maxDistance wrong letters at most.
		if len(short) >= minAbbreviation && strings.HasPrefix(long, short) {
			distance = min(distance, maxDistance)
		}

		// At most half of the letters may differ. Otherwise, all very short names would be similar.
		if distance < bestDistance && distance <= len(long)/2 {
			best = candidate
			bestDistance = distance
		}
	}
	return best
}

func plainLetters(name string) string {
	return strings.NewReplacer(" ", "", "-", "", "_", "").Replace(strings.ToLower(name))
}

// editDistance returns the Levenshtein distance: how many letters must be added, removed or replaced to turn a into b.
func editDistance(a, b string) int {
	// Keep one row of the usual table: after step i, row[j] is the distance between a[:i+1] and b[:j].
	row := make([]int, len(b)+1)
	for j := range row {
		row[j] = j
	}

	for i := range len(a) {
		diagonal := row[0] // the previous row's value in column j
		row[0] = i + 1
		for j := range len(b) {
			above := row[j+1] // still from the previous row
			left := row[j]

			replaceCost := diagonal
			if a[i] != b[j] {
				replaceCost++
			}
			row[j+1] = min(replaceCost, left+1, above+1)
			diagonal = above
		}
	}
	return row[len(b)]
}
