package api

import (
	"bytes"
	"iter"
	"sync"

	"github.com/danielgtaylor/huma/v2"

	"berth/api/access"
	"berth/api/openapi"
)

// pageCacheBytes limits the total size of the cached pages.
const pageCacheBytes = 16 << 20

// pageCache keeps the encoded first pages of lists until the state changes. Clients read lists much more often than the
// lists change. Later pages aren't cached, because a client can invent any number of long cursors.
type pageCache struct {
	mu    sync.Mutex
	index uint64          // Raft log index of the state that the pages came from
	pages map[pageKey]any // the values are of type *PageResponse[T]
	size  int             // total bytes in pages
}

// pageKey contains everything besides the state that a page depends on.
type pageKey struct {
	list   string
	limit  int
	caller access.Principal
	chosen string // the workspace that the URL is restricted to, if any (View.Chosen)
	second int64  // Unix time, because costs keep growing even when the state doesn't change
}

// get returns the page that was cached for the state at the given Raft log index, or nil.
func (p *pageCache) get(index uint64, id pageKey) any {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.index != index {
		return nil
	}
	return p.pages[id]
}

// put caches a page of size bytes. It first empties the cache if the state has changed or the page doesn't fit.
func (p *pageCache) put(index uint64, id pageKey, page any, size int) {
	if size > pageCacheBytes {
		return
	}

	p.mu.Lock()
	defer p.mu.Unlock()

	if p.index != index || p.size+size > pageCacheBytes {
		p.index = index
		p.pages = map[pageKey]any{}
		p.size = 0
	}

	p.pages[id] = page
	p.size += size
}

// PaginateCached is like Paginate, but caches the first page. The list must depend only on the state, the caller, the
// paging options and the current second.
func PaginateCached[T any](v *View, list string, in *Paging, rows iter.Seq[*T], key func(*T) string,
	show ...func(*T) *T) (*PageResponse[T], error) {
	if in.Cursor != "" {
		return Paginate(v, list, in, rows, key, show...)
	}

	id := pageKey{list: list, limit: in.Limit, caller: v.Caller, chosen: v.Chosen, second: v.Now().Unix()}
	if cached, ok := v.pageCache.get(v.Index(), id).(*PageResponse[T]); ok {
		resp := *cached
		resp.Meta = v.Meta()
		return &resp, nil
	}

	resp, err := Paginate(v, list, in, rows, key, show...)
	if err != nil {
		return nil, err
	}

	var buf bytes.Buffer
	if err := huma.DefaultJSONFormat.Marshal(&buf, openapi.ForClients(resp.Body)); err != nil {
		return nil, err
	}

	resp.Body = Page[T]{encoded: buf.Bytes()}
	v.pageCache.put(v.Index(), id, resp, buf.Len())
	return resp, nil
}

// encodedBody returns a cached page's JSON, or nil if the page isn't cached. jsonFormat sends these bytes unchanged.
func (p Page[T]) encodedBody() []byte { return p.encoded }
