package uploadcopy

import (
	"bytes"
	"context"
	"crypto/sha256"
	"fmt"
	"io"
	"log/slog"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"berth/model"
	"berth/state"
	"berth/state/statetest"
)

// storeAgent is an agent that stores uploads in memory.
type storeAgent struct {
	model.NodeService
	archives *sync.Map // id → []byte
}

func (a storeAgent) ReadUpload(_ context.Context, id string, offset int64) ([]byte, error) {
	stored, ok := a.archives.Load(id)
	if !ok {
		return nil, model.Errorf(model.CodeNotFound, "no such upload")
	}
	data := stored.([]byte)
	data = data[min(offset, int64(len(data))):]
	return data[:min(len(data), model.MaxUploadChunk)], nil
}

func (a storeAgent) StoreUpload(ctx context.Context, uploader string, archive io.Reader) (model.Upload, error) {
	if uploader == slowUploader {
		<-ctx.Done()
		return model.Upload{}, ctx.Err()
	}
	data, err := io.ReadAll(archive)
	if err != nil {
		return model.Upload{}, err
	}
	id := fmt.Sprintf("%s%x", uploader, sha256.Sum256(data))
	a.archives.Store(id, data)
	return model.Upload{ID: id, Size: int64(len(data))}, nil
}

// testCluster has the servers a and b, and a job whose upload is only on a.
type testCluster struct {
	*statetest.Store
	agents map[string]storeAgent
	down   atomic.Value // id of the server that isn't connected
	upload *model.Upload
}

func (c *testCluster) Node(id string) (model.NodeService, error) {
	if c.down.Load() == id {
		return nil, model.Errorf(model.CodeUnavailable, "it isn't connected")
	}
	return c.agents[id], nil
}

var (
	now     = time.Unix(1, 0)
	system  = state.Caller{Role: model.RoleSystem}
	archive = bytes.Repeat([]byte("archive"), model.MaxUploadChunk/3)
	// slowUploader is sending an archive that never ends. The uploads of this user come first in the order of the ids.
	slowUploader = strings.Repeat("0", len(model.UploaderID("", "", ""))-1) + "-"
)

func newCluster(t *testing.T) *testCluster {
	c := &testCluster{Store: statetest.New(), agents: map[string]storeAgent{}}
	c.MustPropose(t, &state.InitCluster{ID: "c", Name: "test", Workspace: "ws"}, system, now)
	for _, id := range []string{"a", "b"} {
		report := model.Report{Node: id, Stamp: model.BootTimestamp{BootID: "boot", BoottimeMS: 1}, Facts: &model.NodeFacts{Name: "host-" + id, BootID: "boot"}}
		c.MustPropose(t, &state.Report{Report: report}, statetest.Node(id), now)
		c.agents[id] = storeAgent{archives: new(sync.Map)}
	}
	upload, err := c.agents["a"].StoreUpload(t.Context(), model.UploaderID("ws", "ws", "root"), bytes.NewReader(archive))
	if err != nil {
		t.Fatal(err)
	}
	upload.Node, c.upload = "a", &upload
	c.submit(t, "job", c.upload)
	return c
}

func (c *testCluster) submit(t *testing.T, name string, upload *model.Upload) {
	c.MustPropose(t, &state.CreateInstance{ID: name, Run: name, Workspace: "ws", Name: name, Kind: model.KindJob, Start: true,
		Spec: model.RunSpec{Image: "demo", Upload: upload}, Resources: model.Resources{CPUMilli: 100, MemoryMiB: 100, StorageMiB: 100}}, statetest.Admin("root"), now)
}

// A copy that has failed is repeated later, and serves readers after the loss of the first server. The slow upload of
// another user doesn't hold up the copy.
func TestCopyOutlivesFirstServer(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := newCluster(t)
		c.submit(t, "slow", &model.Upload{ID: slowUploader + strings.Repeat("0", 64), Node: "a"})
		c.down.Store("a")
		copier := &Copier{Cluster: c, NodeID: "b", Log: slog.New(slog.DiscardHandler)}
		go func() { _ = copier.Run(t.Context()) }()
		synctest.Wait()
		c.down.Store("")
		time.Sleep(model.MaxRestartDelay)
		synctest.Wait()
		c.down.Store("a")
		if data, err := io.ReadAll(&reader{ctx: t.Context(), cluster: c, upload: c.upload}); err != nil || !bytes.Equal(data, archive) {
			t.Errorf("read %d of %d bytes: %v", len(data), len(archive), err)
		}
	})
}

// Without a copy, a reader learns which server is missing. After a fence, there is nothing to wait for.
func TestOnlyBackupIsLost(t *testing.T) {
	c := newCluster(t)
	c.down.Store("a")
	if err := Check(t.Context(), c, c.upload); model.CodeOf(err) != model.CodeUnavailable || !strings.Contains(err.Error(), "host-a") {
		t.Errorf("before the fence: %v", err)
	}
	c.MustPropose(t, &state.SetReachable{Node: "a"}, system, now)
	c.MustPropose(t, &state.FenceNode{Node: "a"}, statetest.Admin("root"), now)
	if err := Check(t.Context(), c, c.upload); model.CodeOf(err) != model.CodeNotFound {
		t.Errorf("after the fence: %v", err)
	}
}
