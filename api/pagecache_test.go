package api

import (
	"slices"
	"testing"
	"time"

	"berth/model"
	"berth/state/statetest"
	"berth/test/support/tier"
)

func TestPageCacheIsBounded(t *testing.T) {
	var p pageCache
	for limit := range 10 {
		p.put(1, pageKey{limit: limit}, limit, pageCacheBytes/4)
		if p.size > pageCacheBytes || p.size != len(p.pages)*(pageCacheBytes/4) || p.get(1, pageKey{limit: limit}) != limit {
			t.Fatalf("after %d pages: %d bytes of %d pages", limit+1, p.size, len(p.pages))
		}
	}
	if p.put(1, pageKey{list: "huge"}, 0, pageCacheBytes+1); p.get(1, pageKey{list: "huge"}) != nil {
		t.Error("a page larger than the bound is kept")
	}
}

// viewWithCache returns a view of an empty state, with a clock that stands still.
func viewWithCache() *View {
	s := &Service{pageCache: pageCache{pages: map[pageKey]any{}}}
	s.Now = func() time.Time { return time.Unix(1, 0) }
	return &View{View: statetest.New().View(), Service: s}
}

// TestCachedPagesAreNotMadeAgain checks that a list is read once as long as the state is the same.
func TestCachedPagesAreNotMadeAgain(t *testing.T) {
	v := viewWithCache()
	made := 0
	for range 2 {
		page, err := PaginateCached(v, "users", &Paging{Limit: 1}, slices.Values([]*model.User{{Name: "anna"}}), func(u *model.User) string { made++; return u.Name })
		if err != nil || page.Total != 1 || len(page.Body.encoded) == 0 {
			t.Errorf("%+v, %v", page, err)
		}
	}
	if made != 1 {
		t.Errorf("the rows were read %d times", made)
	}
}

// Everybody can compute the checksum of a cursor.
func TestInventedCursorsAreNotCached(t *testing.T) {
	tier.Invariant(t)
	v := viewWithCache()
	in := &Paging{Limit: 1, Cursor: encodeCursor("users", "invented")}
	page, err := PaginateCached(v, "users", in, slices.Values([]*model.User{{Name: "anna"}, {Name: "vera"}}), func(u *model.User) string { return u.Name })
	if err != nil || len(v.pageCache.pages) != 0 || len(page.Body.Items) != 1 {
		t.Errorf("%+v, %v; %d pages are cached", page, err, len(v.pageCache.pages))
	}
}
