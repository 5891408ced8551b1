package pypi

import (
	"crypto/sha256"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	goruntime "runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/vishvananda/netlink"
	"github.com/vishvananda/netns"

	"berth/test/support/installed"
)

// Wheels returns a directory with the wheels that the given Python needs for packages. Only the first call downloads
// them. They can be gigabytes, so all checkouts share them, in the user's cache directory.
func Wheels(t *testing.T, python string, packages ...string) string {
	t.Helper()
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Fatal(err)
	}

	// Each minor version of Python needs its own wheels. The tag looks like "cpython-314".
	tag, err := exec.CommandContext(t.Context(), python, "-c", "import sys; print(sys.implementation.cache_tag)").Output()
	if err != nil {
		t.Fatalf("get the version of %s: %v", python, err)
	}
	key := append([]string{strings.TrimSpace(string(tag))}, packages...)

	dir, err := installed.Once(filepath.Join(cache, "berth", "wheels"), key, func(dir string) error {
		args := []string{"-m", "pip", "download", "--no-cache-dir", "--only-binary=:all:", "--dest", dir}
		out, err := exec.CommandContext(t.Context(), python, append(args, packages...)...).CombinedOutput()
		if err != nil {
			return fmt.Errorf("download %s from PyPI: %w\n%s", strings.Join(packages, " "), err, out)
		}
		return nil
	})
	if err != nil {
		t.Fatal(err)
	}
	return dir
}

// Index is a package index that both the host and containers can reach.
type Index struct {
	URL     string
	Network string // the value of network.allow that lets containers in

	sent atomic.Int64
}

// Sent returns how many bytes the index has sent so far.
func (i *Index) Sent() int64 { return i.sent.Load() }

// Serve serves the wheels in dir until the end of the test. It requires root.
func Serve(t *testing.T, dir string) *Index {
	t.Helper()
	pages, err := projectPages(dir)
	if err != nil {
		t.Fatal(err)
	}

	mux := http.NewServeMux()
	mux.Handle("/files/", http.StripPrefix("/files/", http.FileServer(http.Dir(dir))))
	mux.HandleFunc("/simple/{project}/", func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("Content-Type", "text/html")
		fmt.Fprint(w, pages[r.PathValue("project")])
	})

	listener := listenOnOwnNetwork(t)
	address := listener.Addr().(*net.TCPAddr)
	index := &Index{URL: "http://" + address.String() + "/simple", Network: address.IP.String() + "/32"}

	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		mux.ServeHTTP(countingWriter{ResponseWriter: w, sent: &index.sent}, r)
	})}
	go func() { _ = server.Serve(listener) }() // fails when the server is closed
	t.Cleanup(func() { _ = server.Close() })
	return index
}

// projectPages returns each project's HTML page, keyed by its normalized name. The links have checksums, as on PyPI, so
// that installers do the same work.
func projectPages(dir string) (map[string]string, error) {
	wheels, err := filepath.Glob(filepath.Join(dir, "*.whl"))
	if err != nil {
		return nil, err
	}

	pages := map[string]string{}
	for _, wheel := range wheels {
		sum, err := checksum(wheel)
		if err != nil {
			return nil, err
		}

		name := filepath.Base(wheel)
		project, _, _ := strings.Cut(name, "-")
		project = strings.ToLower(strings.ReplaceAll(project, "_", "-"))
		pages[project] += fmt.Sprintf("<a href=\"/files/%s#sha256=%x\">%[1]s</a>\n", name, sum)
	}
	return pages, nil
}

func checksum(path string) ([]byte, error) {
	file, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	defer file.Close()

	hash := sha256.New()
	_, err = io.Copy(hash, file)
	return hash.Sum(nil), err
}

type countingWriter struct {
	http.ResponseWriter
	sent *atomic.Int64
}

func (w countingWriter) Write(p []byte) (int, error) {
	n, err := w.ResponseWriter.Write(p)
	w.sent.Add(int64(n))
	return n, err
}

// listenOnOwnNetwork listens in a new network namespace that's linked to the host, because containers can't reach the
// host itself. The namespace has no name, so it disappears with its link even if the test is killed.
func listenOnOwnNetwork(t *testing.T) net.Listener {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatalf("create the index's network: %v", err)
		}
	}

	// Split 203.0.113.0/24, which is reserved for documentation, into subnets of four addresses. The process ID picks
	// one, which keeps concurrent test runs apart. Its two usable addresses are the ends of the link.
	const subnets = 64
	subnet := os.Getpid() % subnets
	device := fmt.Sprintf("berthindex%d", subnet)
	hostAddress := fmt.Sprintf("203.0.113.%d", 4*subnet+1)
	indexAddress := fmt.Sprintf("203.0.113.%d", 4*subnet+2)

	goruntime.LockOSThread()
	defer goruntime.UnlockOSThread()

	host, err := netns.Get()
	check(err)
	defer host.Close() //nolint:errcheck // nothing was written

	// netns.New moves this thread into the new namespace. The listener keeps the namespace alive afterward.
	own, err := netns.New()
	check(err)
	defer own.Close() //nolint:errcheck // nothing was written

	listener, err := linkAndListen(host, device, indexAddress)
	check(errors.Join(err, netns.Set(host)))
	check(bringUp(device, hostAddress))
	return listener
}

// linkAndListen links the current network namespace to the host's, and listens at address. Both ends of the link are
// named device.
func linkAndListen(host netns.NsHandle, device, address string) (net.Listener, error) {
	link := netlink.NewVeth(netlink.LinkAttrs{Name: device, TxQLen: -1})
	link.PeerName = device
	link.PeerNamespace = netlink.NsFd(host)
	if err := netlink.LinkAdd(link); err != nil {
		return nil, err
	}
	if err := bringUp(device, address); err != nil {
		return nil, err
	}
	return net.Listen("tcp", address+":0")
}

func bringUp(device, address string) error {
	link, err := netlink.LinkByName(device)
	if err != nil {
		return err
	}
	prefix, err := netlink.ParseAddr(address + "/30")
	if err != nil {
		return err
	}

	if err := netlink.AddrAdd(link, prefix); err != nil {
		return err
	}
	return netlink.LinkSetUp(link)
}
