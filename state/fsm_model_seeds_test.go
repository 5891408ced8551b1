package state

import (
	"flag"
	"fmt"
	"slices"
	"testing"

	"pgregory.net/rapid"
)

// fixedSeed returns the seed from -rapid.seed or RAPID_SEED. With 0, rapid draws new seeds.
func fixedSeed() uint64 { return flag.Lookup("rapid.seed").Value.(flag.Getter).Get().(uint64) }

func setSeed(seed uint64) { _ = flag.Set("rapid.seed", fmt.Sprint(seed)) } // every number is valid

// checkRound is rapid.Check for a loop: each round has other cases, even with a fixed seed.
func checkRound(t *testing.T, round int, property func(*rapid.T)) {
	t.Helper()
	if seed := fixedSeed(); seed != 0 {
		defer setSeed(seed)
		setSeed(seed + uint64(round)<<32) // rapid adds small numbers for the cases of one round
	}
	rapid.Check(t, property)
}

func TestRoundsWithFixedSeed(t *testing.T) {
	defer setSeed(fixedSeed())
	setSeed(1)
	draw := func(round int) (numbers []uint64) {
		checkRound(t, round, func(t *rapid.T) { numbers = append(numbers, rapid.Uint64().Draw(t, "number")) })
		return numbers
	}
	if first, second, again := draw(0), draw(1), draw(0); slices.Equal(first, second) || !slices.Equal(first, again) {
		t.Errorf("round 0 has %v, round 1 has %v, and round 0 again has %v", first, second, again)
	}
}
