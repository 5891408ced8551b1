package simulate

import (
	"path/filepath"
	"strings"
)

// Published holds the results that have been published for other scheduling policies on a trace of recorded requests.
// Each result is the percentage of GPUs allocated, averaged over seeds 42 to 51, with a demand of Load times the
// cluster's GPU count. FGD is the policy from USENIX ATC'23. FirstFit tries the nodes in random order.
type Published struct {
	Load                   float64
	BestFit, FGD, FirstFit float64
}

// published is keyed by TraceName.
var published = map[string]Published{
	"default":    {1.3, 93.08, 95.39, 94.50},
	"cpu250":     {1.3, 91.45, 93.41, 93.75},
	"gpushare40": {1.3, 91.69, 94.15, 93.20},
	"gpuspec33":  {1.0, 80.40, 87.84, 93.68},
	"multigpu20": {1.3, 93.93, 95.65, 95.11},
}

// TraceName returns a trace's short name for tables, such as NAME for openb_pod_list_NAME.csv.
func TraceName(file string) string {
	return strings.TrimPrefix(strings.TrimSuffix(filepath.Base(file), ".csv"), "openb_pod_list_")
}

// PublishedFor returns the published results for a trace; ok is false if there are none.
func PublishedFor(trace string) (p Published, ok bool) {
	p, ok = published[trace]
	return p, ok
}

// PublishedLinkQuality returns the published results of NVIDIA's best-effort rule for a node in
// the test data of go-gpuallocator. The zero value means that there are none.
func PublishedLinkQuality(node string) LinkQuality {
	if node == "DGX1Volta" {
		return LinkQuality{Two: 0.705, Four: 0.661}
	}
	return LinkQuality{}
}
