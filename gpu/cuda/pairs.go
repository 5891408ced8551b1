package cuda

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/gpu"
	"berth/internal/words"
)

// This file is the second stage of a health check, which tests copies between GPUs. A GPU's peers are the other GPUs
// that it's tested with.

const (
	// pairTimeout limits the test of one pair. Both GPUs have already passed the single-GPU test.
	pairTimeout = 30 * time.Second
	// searchTimeout is how long testPairs keeps starting new tests.
	searchTimeout = 2 * time.Minute
)

// checkPeerCopies tests copies between the GPUs that passed the single-GPU test, and adds the outcome to results. It
// skips MIG slices, because CUDA lets a process use only one slice.
//
// It first tests all of the GPUs together. Only if that fails does it test them in pairs, to find the GPU at fault.
func (c *Config) checkPeerCopies(ctx context.Context, results map[string]gpu.HealthCheck) {
	var gpus []string
	for _, uuid := range c.GPUs {
		passed := results[uuid].Failure == ""
		isSlice := strings.HasPrefix(uuid, "MIG-")
		if passed && !isSlice {
			gpus = append(gpus, uuid)
		}
	}
	if len(gpus) < 2 {
		return
	}

	speeds, pairs, groupErr := c.copyBetween(ctx, gpus...)
	// An inconclusive error is a failure of the health check itself, and says nothing about the GPUs.
	groupFailed := groupErr != nil && !isInconclusive(groupErr)
	if groupFailed {
		pairs = c.testPairs(ctx, gpus)
	}

	anyPairFailed := slices.ContainsFunc(gpus, func(uuid string) bool {
		return len(pairs.failedPeers(uuid, gpus)) > 0
	})

	for i, uuid := range gpus {
		result := results[uuid]
		failedPeers := pairs.failedPeers(uuid, gpus)
		result.WorkingPeers = pairs.peersWith(uuid, gpus, pairResult.works)
		result.StagedPeers = pairs.peersWith(uuid, gpus, func(r pairResult) bool { return r.staged })

		switch {
		case groupErr == nil:
			result.ToPeer = speeds[i]
		case !groupFailed: // the test was inconclusive
			result.Note = appendNote(result.Note, "couldn't test GPU-to-GPU copies: "+groupErr.Error())
		case anyPairFailed:
			// The failed pairs explain why the group failed, so report a failure only for their GPUs.
			if len(failedPeers) > 0 {
				result.FailedPeers = failedPeers
				firstFailure := pairs[newPair(uuid, failedPeers[0])]
				result.Failure = strings.ReplaceAll(firstFailure.err.Error(), "\n", " ")
			}
		default: // the group failed, but no pair did
			result.Note = appendNote(result.Note,
				"GPU-to-GPU copies work for each pair, but fail when all GPUs are tested together: "+groupErr.Error())
		}
		results[uuid] = result
	}
}

// appendNote adds note to notes, separated by a semicolon.
func appendNote(notes, note string) string {
	if notes == "" {
		return note
	}
	return notes + "; " + note
}

// copyBetween tests copies between the GPUs in a single child process, and returns the speed from each GPU to the next.
// If the test fails, every pair gets the same error.
func (c *Config) copyBetween(ctx context.Context, gpus ...string) ([]int64, pairResults, error) {
	answer, err := c.runChild(ctx, strings.Join(gpus, ","), "peers", 0)
	if err == nil && len(answer.Peers) != len(gpus) {
		err = fmt.Errorf("CUDA sees %s, expected %d. Restart berthd on the node",
			words.Count(len(answer.Peers), "GPU"), len(gpus))
	}

	pairs := pairResults{}
	for j := range gpus {
		for i := range j {
			staged := slices.Contains(answer.Staged, [2]int{i, j})
			pairs[newPair(gpus[i], gpus[j])] = pairResult{err: err, staged: staged}
		}
	}
	return answer.Peers, pairs, err
}

// pair holds the UUIDs of two GPUs, in sorted order.
type pair [2]string

func newPair(a, b string) pair { return pair{min(a, b), max(a, b)} }

// pairResult is the outcome of testing copies between two GPUs. After an inconclusive test, both works and hasFailed
// return false.
type pairResult struct {
	err    error
	staged bool // whether the copies go through host memory
}

func (r pairResult) works() bool { return r.err == nil }

func (r pairResult) hasFailed() bool { return r.err != nil && !isInconclusive(r.err) }

// pairResults holds the result for each pair that has been tested.
type pairResults map[pair]pairResult

// testPairs tests the GPUs in pairs, to find out why testing them all together failed. It works in rounds of parallel
// tests. Pairs that it doesn't reach within searchTimeout are missing from the result.
func (c *Config) testPairs(ctx context.Context, gpus []string) pairResults {
	results := pairResults{}
	config := Config{Command: c.Command, timeout: pairTimeout}

	start := time.Now()
	for time.Since(start) < searchTimeout && ctx.Err() == nil {
		round := results.nextRound(gpus)
		if len(round) == 0 {
			break
		}

		roundResults := make([]pairResults, len(round))
		var tests sync.WaitGroup
		for i, p := range round {
			tests.Go(func() {
				_, roundResults[i], _ = config.copyBetween(ctx, p[0], p[1]) // the pair's result includes the error
			})
		}
		tests.Wait()

		for _, result := range roundResults {
			maps.Copy(results, result)
		}
	}
	return results
}

// nextRound returns untested pairs that have no GPU in common, so that they can be tested at the same time.
func (r pairResults) nextRound(gpus []string) (round []pair) {
	taken := map[string]bool{}
	for i, a := range gpus {
		for _, b := range gpus[i+1:] {
			p := newPair(a, b)
			if _, tested := r[p]; tested || taken[a] || taken[b] {
				continue
			}
			round = append(round, p)
			taken[a] = true
			taken[b] = true
		}
	}
	return round
}

// peersWith returns the GPUs that were tested with uuid, and whose result satisfies matches.
func (r pairResults) peersWith(uuid string, gpus []string, matches func(pairResult) bool) (peers []string) {
	for _, peer := range gpus {
		if result, tested := r[newPair(uuid, peer)]; tested && matches(result) {
			peers = append(peers, peer)
		}
	}
	return peers
}

// isAtFault reports whether a GPU is to blame for its failed pairs. That's the case if it worked with no peer, and
// failed with at least two good peers, meaning peers that work with some other GPU. One such failure isn't enough,
// because it could be a bad link.
func (r pairResults) isAtFault(uuid string, gpus []string) bool {
	worksWithAny := func(uuid string) bool { return len(r.peersWith(uuid, gpus, pairResult.works)) > 0 }
	if worksWithAny(uuid) {
		return false
	}

	failuresWithGoodPeers := 0
	for _, peer := range r.peersWith(uuid, gpus, pairResult.hasFailed) {
		if worksWithAny(peer) {
			failuresWithGoodPeers++
		}
	}
	return failuresWithGoodPeers >= 2
}

// failedPeers returns the GPUs that uuid failed with, leaving out failures for which only the peer is to blame.
func (r pairResults) failedPeers(uuid string, gpus []string) []string {
	onlyPeerAtFault := func(peer string) bool { return r.isAtFault(peer, gpus) && !r.isAtFault(uuid, gpus) }
	return slices.DeleteFunc(r.peersWith(uuid, gpus, pairResult.hasFailed), onlyPeerAtFault)
}
