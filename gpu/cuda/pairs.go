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

const (
	pairTimeout   = 30 * time.Second // for the test of a pair; each of its GPUs has already passed the single-GPU test
	searchTimeout = 2 * time.Minute  // after this time, testPairs begins no further test
)

// addPeers adds the results of copies between the GPUs that have passed the single-GPU test. addPeers skips MIG slices,
// because CUDA lets a process use only one slice.
// All GPUs are tested together first. Only after a failure are they tested in pairs, to find the GPU at fault.
func (c *Config) addPeers(ctx context.Context, results map[string]gpu.HealthCheck) {
	gpus := slices.DeleteFunc(slices.Clone(c.GPUs), func(uuid string) bool { return results[uuid].Failure != "" || strings.HasPrefix(uuid, "MIG-") })
	if len(gpus) < 2 {
		return
	}

	speeds, pairs, err := c.copyBetween(ctx, gpus...)
	if err != nil && !isInconclusive(err) {
		pairs = c.testPairs(ctx, gpus)
	}

	hasFailedPair := slices.ContainsFunc(gpus, func(uuid string) bool { return len(pairs.failedPeers(uuid, gpus)) > 0 })
	for i, uuid := range gpus {
		result := results[uuid]
		failedPeers := pairs.failedPeers(uuid, gpus)
		result.WorkingPeers = pairs.peersWith(uuid, gpus, pairResult.works)
		result.StagedPeers = pairs.peersWith(uuid, gpus, func(r pairResult) bool { return r.staged })
		switch {
		case err == nil:
			result.ToPeer = speeds[i]
		case isInconclusive(err):
			result.Note = strings.TrimPrefix(result.Note+"; couldn't test GPU-to-GPU copies: "+err.Error(), "; ")
		case len(failedPeers) > 0:
			result.FailedPeers = failedPeers
			result.Failure = strings.ReplaceAll(pairs[newPair(uuid, result.FailedPeers[0])].err.Error(), "\n", " ")
		case !hasFailedPair:
			result.Note = strings.TrimPrefix(result.Note+"; GPU-to-GPU copies work for each pair, but fail when all GPUs are tested together: "+err.Error(), "; ")
		}
		results[uuid] = result
	}
}

// copyBetween tests copies between GPUs, and returns the speed from each GPU to the next GPU. All pairs get the same error.
func (c *Config) copyBetween(ctx context.Context, gpus ...string) ([]int64, pairResults, error) {
	answer, err := c.runChild(ctx, strings.Join(gpus, ","), "peers", 0)
	if err == nil && len(answer.Peers) != len(gpus) {
		err = fmt.Errorf("CUDA sees %s, expected %d. Restart berthd on the node", words.Count(len(answer.Peers), "GPU"), len(gpus))
	}
	pairs := pairResults{}
	for j := range gpus {
		for i := range j {
			pairs[newPair(gpus[i], gpus[j])] = pairResult{err, slices.Contains(answer.Staged, [2]int{i, j})}
		}
	}
	return answer.Peers, pairs, err
}

// pair has the UUIDs of two GPUs, the smaller UUID first.
type pair [2]string

func newPair(a, b string) pair { return pair{min(a, b), max(a, b)} }

type pairResult struct {
	err    error
	staged bool // the driver copies through the memory of the host
}

func (r pairResult) works() bool { return r.err == nil }

func (r pairResult) hasFailed() bool { return r.err != nil && !isInconclusive(r.err) }

// pairResults has the result of each tested pair.
type pairResults map[pair]pairResult

// testPairs tests pairs of GPUs, to find the cause of a failure of all GPUs together.
func (c *Config) testPairs(ctx context.Context, gpus []string) pairResults {
	results := pairResults{}
	config := Config{Command: c.Command, timeout: pairTimeout}
	for began := time.Now(); time.Since(began) < searchTimeout && ctx.Err() == nil; {
		round := results.nextRound(gpus)
		if len(round) == 0 {
			break
		}

		parts := make([]pairResults, len(round))
		var tests sync.WaitGroup
		for i, p := range round {
			tests.Go(func() { _, parts[i], _ = config.copyBetween(ctx, p[0], p[1]) })
		}

		tests.Wait()
		for _, part := range parts {
			maps.Copy(results, part)
		}
	}
	return results
}

// nextRound returns untested pairs that have no GPU in common.
func (r pairResults) nextRound(gpus []string) (round []pair) {
	isTaken := map[string]bool{}
	for i, a := range gpus {
		for _, b := range gpus[i+1:] {
			if _, tested := r[newPair(a, b)]; !tested && !isTaken[a] && !isTaken[b] {
				round, isTaken[a], isTaken[b] = append(round, newPair(a, b)), true, true
			}
		}
	}
	return round
}

// peersWith returns the GPUs whose test together with a GPU has a certain result.
func (r pairResults) peersWith(uuid string, gpus []string, matches func(pairResult) bool) (peers []string) {
	for _, peer := range gpus {
		if result, tested := r[newPair(uuid, peer)]; tested && matches(result) {
			peers = append(peers, peer)
		}
	}
	return peers
}

// isAtFault reports whether a GPU has worked with no peer, and has failed with two peers that work with other GPUs. A
// single failure could be a fault of the link.
func (r pairResults) isAtFault(uuid string, gpus []string) bool {
	hasNeverWorked := func(uuid string) bool { return len(r.peersWith(uuid, gpus, pairResult.works)) == 0 }
	witnesses := slices.DeleteFunc(r.peersWith(uuid, gpus, pairResult.hasFailed), hasNeverWorked)
	return len(witnesses) >= 2 && hasNeverWorked(uuid)
}

// failedPeers returns the GPUs with which a GPU has failed, except for failures that the peer alone has caused.
func (r pairResults) failedPeers(uuid string, gpus []string) []string {
	return slices.DeleteFunc(r.peersWith(uuid, gpus, pairResult.hasFailed), func(peer string) bool { return r.isAtFault(peer, gpus) && !r.isAtFault(uuid, gpus) })
}
