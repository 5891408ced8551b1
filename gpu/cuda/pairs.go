package cuda

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"sync"
	"time"

	"berth/gpu"
)

const (
	pairTimeout   = 30 * time.Second // for the test of a pair; each of its GPUs has already passed the single-GPU test
	searchTimeout = 2 * time.Minute  // after this time, testPairs begins no further test
)

// addPeers adds the results of copies between the GPUs that have passed the single-GPU test. addPeers skips MIG slices,
// because CUDA lets a process use only one slice.
// All GPUs are tested together first. Only after a failure are they tested in pairs, to find the GPU at fault.
func (c *Config) addPeers(ctx context.Context, results map[string]gpu.Verification) {
	gpus := slices.DeleteFunc(slices.Clone(c.GPUs), func(uuid string) bool { return results[uuid].Failure != "" || strings.HasPrefix(uuid, "MIG-") })
	if len(gpus) < 2 {
		return
	}
	speeds, err := c.copyBetween(ctx, gpus...)
	var pairs pairResults
	if err != nil && !isInconclusive(err) {
		pairs = c.testPairs(ctx, gpus)
	}
	hasFailedPair := slices.ContainsFunc(gpus, func(uuid string) bool { return len(pairs.failedPeers(uuid, gpus)) > 0 })
	for i, uuid := range gpus {
		result, failedPeers := results[uuid], pairs.failedPeers(uuid, gpus)
		switch {
		case err == nil:
			result.ToPeer = speeds[i]
		case isInconclusive(err):
			result.Note = strings.TrimPrefix(result.Note+"; copies to other GPUs weren't tested: "+err.Error(), "; ")
		case len(failedPeers) > 0:
			result.FailedPeers = failedPeers
			result.Failure = strings.ReplaceAll(pairs[newPair(uuid, result.FailedPeers[0])].Error(), "\n", " ")
		case !hasFailedPair:
			result.Note = strings.TrimPrefix(result.Note+"; works in pairs, but not with all other GPUs at once: "+err.Error(), "; ")
		}
		results[uuid] = result
	}
}

// copyBetween tests copies between GPUs, and returns the speed from each GPU to the next GPU.
func (c *Config) copyBetween(ctx context.Context, gpus ...string) ([]int64, error) {
	answer, err := c.runChild(ctx, strings.Join(gpus, ","), "peers", 0)
	if err == nil && len(answer.Peers) != len(gpus) {
		err = fmt.Errorf("CUDA shows %d GPUs instead of %d: restart berthd on the host", len(answer.Peers), len(gpus))
	}
	return answer.Peers, err
}

// pair has the UUIDs of two GPUs, the smaller UUID first.
type pair [2]string

func newPair(a, b string) pair { return pair{min(a, b), max(a, b)} }

// pairResults has the result of each tested pair; nil: the copies work.
type pairResults map[pair]error

// testPairs tests pairs of GPUs, to find the cause of a failure of all GPUs together.
func (c *Config) testPairs(ctx context.Context, gpus []string) pairResults {
	results, config := pairResults{}, Config{Command: c.Command, timeout: pairTimeout}
	for began := time.Now(); time.Since(began) < searchTimeout && ctx.Err() == nil; {
		round := results.nextRound(gpus)
		if len(round) == 0 {
			break
		}
		errs := make([]error, len(round))
		var tests sync.WaitGroup
		for i, p := range round {
			tests.Go(func() { _, errs[i] = config.copyBetween(ctx, p[0], p[1]) })
		}
		tests.Wait()
		for i, p := range round {
			results[p] = errs[i]
		}
	}
	return results
}

// nextRound returns untested pairs that have no GPU in common. A GPU that is known to be at fault is in no pair.
func (r pairResults) nextRound(gpus []string) (round []pair) {
	isTaken := map[string]bool{}
	for _, uuid := range gpus {
		isTaken[uuid] = r.isAtFault(uuid, gpus)
	}
	for i, a := range gpus {
		for _, b := range gpus[i+1:] {
			if _, isTested := r[newPair(a, b)]; !isTested && !isTaken[a] && !isTaken[b] {
				round, isTaken[a], isTaken[b] = append(round, newPair(a, b)), true, true
			}
		}
	}
	return round
}

// hasFailed reports whether copies between two GPUs have failed.
func (r pairResults) hasFailed(a, b string) bool {
	err := r[newPair(a, b)]
	return err != nil && !isInconclusive(err)
}

// hasWorked reports whether a GPU has worked together with any other GPU.
func (r pairResults) hasWorked(uuid string) bool {
	for p, err := range r {
		if err == nil && slices.Contains(p[:], uuid) {
			return true
		}
	}
	return false
}

// isAtFault reports whether a GPU has worked with no peer, and has failed with two peers that work with other GPUs. A
// single failure could be a fault of the link.
func (r pairResults) isAtFault(uuid string, gpus []string) bool {
	witnesses := slices.DeleteFunc(slices.Clone(gpus), func(peer string) bool { return !r.hasFailed(uuid, peer) || !r.hasWorked(peer) })
	return len(witnesses) >= 2 && !r.hasWorked(uuid)
}

// failedPeers returns the GPUs with which a GPU has failed, except for failures that the peer has caused.
func (r pairResults) failedPeers(uuid string, gpus []string) (peers []string) {
	for _, peer := range gpus {
		if r.hasFailed(uuid, peer) && !r.isAtFault(peer, gpus) {
			peers = append(peers, peer)
		}
	}
	return peers
}
