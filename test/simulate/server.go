package simulate

import (
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"strconv"
	"sync"
)

// Server exposes a simulated cluster over HTTP, so that an external program can check the scheduler's placements. The
// program describes the nodes, and then places and releases requests, which it identifies by a sequence number (seq).
// A Server is safe for concurrent use.
type Server struct {
	mu      sync.Mutex
	cluster *Cluster
	refused map[int64]bool // seq of each request that didn't fit; releasing one of these isn't an error
}

// NewServer returns a Server with an empty cluster.
func NewServer() *Server {
	s := &Server{}
	if err := s.reset(nil); err != nil {
		panic(err) // reset fails only for an invalid node, and there are no nodes
	}
	return s
}

// maxBody is the size limit for a request body, in bytes. It's enough for 100,000 nodes.
const maxBody = 32 << 20

// Handler serves POST /reset, /place and /release.
func (s *Server) Handler() http.Handler {
	mux := http.NewServeMux()
	mux.HandleFunc("POST /reset", handleJSON(func(body struct {
		Nodes *[]Node `json:"nodes"`
	}) (any, error) {
		if body.Nodes == nil {
			return nil, fmt.Errorf(`nodes is missing: send {"nodes":[…]}`)
		}
		err := s.reset(*body.Nodes)
		return map[string]int{"nodes": len(*body.Nodes)}, err
	}))

	mux.HandleFunc("POST /place", handleJSON(func(body placeRequest) (any, error) { return s.place(&body) }))

	mux.HandleFunc("POST /release", handleJSON(func(body struct {
		Seq *int64 `json:"seq"`
	}) (any, error) {
		if body.Seq == nil {
			return nil, errNoSeq
		}
		err := s.release(*body.Seq)
		return map[string]int64{"seq": *body.Seq}, err
	}))
	return mux
}

var errNoSeq = fmt.Errorf("seq is missing: number each request")

type placeRequest struct {
	Seq *int64 `json:"seq"`
	Request
}

type placeResponse struct {
	Seq  int64  `json:"seq"`
	Node string `json:"node"` // empty if the request doesn't fit
	GPUs []int  `json:"gpus"`
}

func (s *Server) reset(nodes []Node) error {
	c, err := NewCluster(nodes)
	if err != nil {
		return err
	}

	s.mu.Lock()
	defer s.mu.Unlock()
	s.cluster = c
	s.refused = map[int64]bool{}
	return nil
}

func (s *Server) place(body *placeRequest) (any, error) {
	if body.Seq == nil {
		return nil, errNoSeq
	}

	s.mu.Lock()
	defer s.mu.Unlock()

	p, err := s.cluster.Place(runID(*body.Seq), body.Request)
	if err != nil {
		return nil, err
	}

	if p.Node == "" {
		s.refused[*body.Seq] = true
	} else {
		delete(s.refused, *body.Seq)
	}
	gpus := append([]int{}, p.GPUs...) // never nil, so that no GPUs encodes as [] rather than null
	return placeResponse{Seq: *body.Seq, Node: p.Node, GPUs: gpus}, nil
}

func (s *Server) release(seq int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()

	released := s.cluster.Release(runID(seq))
	if !released && !s.refused[seq] {
		return fmt.Errorf("%s has no place to release", runID(seq))
	}
	delete(s.refused, seq)
	return nil
}

func runID(seq int64) string { return "seq " + strconv.FormatInt(seq, 10) }

// handleJSON returns a handler that decodes the JSON body, calls do, and writes the result as JSON.
// Errors are reported with status 400.
func handleJSON[T any](do func(body T) (any, error)) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		var body T
		var out any
		err := readBody(w, r, &body)
		if err == nil {
			out, err = do(body)
		}

		w.Header().Set("Content-Type", "application/json")
		if err != nil {
			w.WriteHeader(http.StatusBadRequest)
			out = map[string]string{"error": err.Error()}
		}
		_ = json.NewEncoder(w).Encode(out) // an error means that the client disconnected
	}
}

func readBody(w http.ResponseWriter, r *http.Request, into any) error {
	data, err := io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	if err != nil {
		return fmt.Errorf("read the body: %w", err)
	}
	if err := json.Unmarshal(data, into); err != nil {
		return fmt.Errorf("the body is no such JSON object: %w", err)
	}
	return nil
}
