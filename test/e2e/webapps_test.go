package e2e

import (
	"crypto/tls"
	"crypto/x509"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"berth/test/support/browser"
	"berth/test/support/conda"
	testdaemon "berth/test/support/daemon"
	"berth/test/support/llama"
	"berth/test/support/pypi"
	"berth/test/support/tier"
)

// These tests open real web apps in Chromium, over TLS, at the URL that berth prints. No app is told its address.

var webAppPackages = []string{
	"gradio==6.34.0", "jupyterlab==4.7.1", "marimo==0.26.1", "mlflow==3.19.0", "streamlit==1.69.0",
	"tensorboard==2.22.0",
}

// nativeAppPrefix returns the apps that don't come from PyPI, and the Python of those that do.
func nativeAppPrefix(t *testing.T) string {
	t.Helper()
	return condaPrefix(t, conda.FallbackPython, llama.OllamaPackage, "code-server=4.114.0")
}

func webAppVenv(t *testing.T) string {
	t.Helper()
	return pypi.Venv(t, buildDirectory, nativeAppPrefix(t), webAppPackages...)
}

// newWebAppLab returns a lab with the programs under prefix, and testdata/webapps in the directory "apps".
func newWebAppLab(t *testing.T, prefix string) *serviceLab {
	t.Helper()
	l := startServiceLab(t, prefix, nil)
	if err := os.CopyFS(filepath.Join(l.home, "apps"), os.DirFS("testdata/webapps")); err != nil {
		t.Fatal(err)
	}
	return l
}

// smallVolume replaces the documented size of a volume, which the test's host may not have free.
const smallVolume = "--storage 1GiB"

// webAppURL returns the URL of an instance's web app, after checking that berth prints it.
func (l *serviceLab) webAppURL(name string) *url.URL {
	l.T.Helper()
	host := strings.Replace(l.origin, "https://localhost", name+"."+labDomain, 1)
	address := &url.URL{Scheme: "https", Host: host, Path: "/"}
	wantText(l.T, l.must("get", name).Stdout, "https://"+host)
	return address
}

// openWebApp opens an instance's web app in a new browser, and signs in as its owner.
func (l *serviceLab) openWebApp(name string) *browser.Browser {
	l.T.Helper()
	b, err := browser.New(browser.Options{TrustAnyCertificate: true})
	if err != nil {
		l.T.Fatal(err)
	}
	l.T.Cleanup(b.Close)

	browse(l.T, b, "sign in",
		browser.Open(l.webAppURL(name)),
		browser.Fill("input[name=key]", l.key),
		browser.Click("form button"),
		browser.WaitFor(fmt.Sprintf(`location.hostname.endsWith(%q)`, "."+labDomain)),
	)
	return b
}

// send sends a request with bob's key to any of the lab's hostnames. header holds pairs of a name and a value.
func (l *serviceLab) send(method, address, body string, header ...string) (status int, reply string) {
	l.T.Helper()
	req, err := http.NewRequestWithContext(l.T.Context(), method, address, strings.NewReader(body))
	if err != nil {
		l.T.Fatal(err)
	}

	// The test has no DNS server, so only the Host header names the web app.
	req.URL.Host = strings.TrimPrefix(l.origin, "https://")
	req.Header.Set("Authorization", "Bearer "+l.servicesKey)
	req.Header.Set("Content-Type", "application/json")
	for i := 0; i < len(header); i += 2 {
		req.Header.Set(header[i], header[i+1])
	}

	roots := x509.NewCertPool()
	roots.AppendCertsFromPEM(l.read(l.certificate))
	transport := &http.Transport{TLSClientConfig: &tls.Config{RootCAs: roots}, DisableKeepAlives: true}
	res, err := (&http.Client{Timeout: testdaemon.Patience, Transport: transport}).Do(req)
	if err != nil {
		l.T.Fatal(err)
	}
	defer res.Body.Close()

	if res.StatusCode == http.StatusSwitchingProtocols { // the body is the WebSocket, which has no end
		return res.StatusCode, ""
	}
	content, err := io.ReadAll(res.Body)
	if err != nil {
		l.T.Fatal(err)
	}
	return res.StatusCode, string(content)
}

// wantOnlyOwnWebSockets makes a web app public, so that berth admits every origin. It then checks that the app accepts
// a WebSocket from its own origin, but not from another instance, a sandboxed page or moreOrigins.
func (l *serviceLab) wantOnlyOwnWebSockets(name, path string, moreOrigins ...string) {
	l.T.Helper()
	l.must("set", name, "--access", "web=public")
	own := "https://" + l.webAppURL(name).Host

	isAccepted := func(origin string) bool {
		status, _ := l.send("GET", own+path, "", "Origin", origin, "Connection", "Upgrade", "Upgrade", "websocket",
			"Sec-WebSocket-Version", "13", "Sec-WebSocket-Key", "c2l4dGVlbiBieXRlcyBvaw==")
		return status == http.StatusSwitchingProtocols
	}
	equal(l.T, "whether "+name+" accepts its own origin", isAccepted(own), true)

	sibling := strings.Replace(own, name+".", "evil.", 1)
	for _, origin := range append(moreOrigins, sibling, "null") {
		equal(l.T, "whether "+name+" accepts the origin "+origin, isAccepted(origin), false)
	}
}

func TestJupyterLabInBrowser(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newWebAppLab(t, webAppVenv(t))
	l.runWithShare("apps", "berth up nb -t jupyter-notebook --image python", smallVolume)

	// JupyterLab ignores keys until it has loaded the notebook, seen it get the focus and connected to a kernel.
	const keepRunning = `void setInterval(() => {
		const editor = document.querySelector('.jp-Notebook .cm-content');
		editor.focus();
		editor.dispatchEvent(new FocusEvent('focus'));
		if (!editor.innerText.includes('6*7')) {
			document.execCommand('insertText', false, 'print(6*7)');
			return;
		}
		editor.dispatchEvent(new KeyboardEvent('keydown', {key: 'Enter', keyCode: 13, ctrlKey: true, bubbles: true}));
	}, 3000)`

	browse(t, l.openWebApp("nb"), "run a cell in a new notebook",
		browser.Click(`.jp-LauncherCard[data-category="Notebook"]`),
		browser.See(".jp-Notebook .cm-content"),
		browser.Script(keepRunning),
		browser.WaitFor(`document.querySelector('.jp-OutputArea-output')?.innerText.trim() === '42'`),
	)
}

func TestStreamlitInBrowser(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newWebAppLab(t, webAppVenv(t))
	l.runWithShare("apps", "berth up app -p 8501 --image python --upload . -- "+
		"streamlit run streamlit_app.py --server.headless true --browser.gatherUsageStats false", smallVolume)

	const upload = `{
		const chosen = new DataTransfer();
		chosen.items.add(new File(['some notes'], 'notes.txt'));
		const input = document.querySelector('input[type=file]');
		input.files = chosen.files;
		input.dispatchEvent(new Event('change', {bubbles: true}));
	}`
	browse(t, l.openWebApp("app"), "upload a file",
		browser.See(`[data-testid="stFileUploaderDropzone"]`),
		browser.Script(upload),
		browser.SeeText("received SOME NOTES"),
	)

	// Streamlit trusts pages at localhost whatever its own address is.
	l.wantOnlyOwnWebSockets("app", "/_stcore/stream")
}

func TestGradioInBrowser(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newWebAppLab(t, webAppVenv(t))
	l.runWithShare("apps", "berth up app --serve 7860 --image python --upload . -- python gradio_app.py", smallVolume)

	browse(t, l.openWebApp("app"), "call the function",
		browser.Fill("#question textarea, #question input", "hello"),
		browser.ClickText("Submit"),
		browser.SeeText("HELLO"),
		browser.WaitFor(`document.querySelector('#picture img')?.naturalWidth === 17`),
	)
}

func TestCodeServerInBrowser(t *testing.T) {
	tier.Full(t, "services")
	t.Parallel()
	l := newWebAppLab(t, nativeAppPrefix(t))

	// conda-forge's launcher needs bash, which the image lacks.
	l.runWithShare("apps", "berth up code -p 8080 --image python --upload . -- "+
		"node "+l.prefix+"/share/code-server/out/node/entry.js --auth none --disable-workspace-trust .", smallVolume)

	// The editor reads the directory through its WebSocket.
	browse(t, l.openWebApp("code"), "list the files", browser.SeeText("gradio_app.py"))
	l.wantOnlyOwnWebSockets("code", "/?reconnectionToken=test", "http://localhost:8080", "https://localhost:8080")
}
