package e2e

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	v1 "github.com/google/go-containerregistry/pkg/v1"

	"berth/test/support/need"
	"berth/test/support/ociarchive"
	"berth/test/support/pypi"
	"berth/test/support/tier"
)

// deployAnswers are the keys that a user presses for "exls workspaces deploy": don't edit the configuration, and do
// deploy it.
const deployAnswers = "ny"

// exlsUser has installed exls, and uses a berthd that accepts an Auth0 tenant's tokens.
type exlsUser struct {
	*sdkUser
	tenant *auth0Tenant
	build  string // build is the directory with installed packages. Containers can mount it as the share "build".
}

// TestExls follows the guide's instructions for exalsius's CLI, from logging in to deleting an instance.
func TestExls(t *testing.T) {
	tier.Full(t, "clients")
	need.SSH(t)
	t.Parallel()
	u := newExlsUser(t)

	u.checkGuideExample()
	u.checkDevPod()
	u.checkMarimo()
	u.checkOtherCommands()
}

func newExlsUser(t *testing.T) *exlsUser {
	t.Helper()
	build, err := filepath.Abs("../../build")
	if err != nil {
		t.Fatal(err)
	}
	u := &exlsUser{sdkUser: newSDKUser(t), build: build}
	u.pipInstall("exls", "keyrings.alt")

	u.tenant = startAuth0Tenant(t, u.certificate)
	u.placeholders = append(u.placeholders, "lab.eu.auth0.com", u.tenant.domain)
	u.profile += "export REQUESTS_CA_BUNDLE=$SSL_CERT_FILE\n" // exls uses the requests library for Auth0.

	config := filepath.Join(u.Dir, "berthd.toml")
	share := fmt.Sprintf("[[share]]\nname = 'build'\npath = '%s'\n", u.build)
	if err := os.WriteFile(config, []byte(u.example("[auth]")+share), 0o600); err != nil {
		t.Fatal(err)
	}
	u.Args = append(u.Args, "--config", config)
	u.Up("SSL_CERT_FILE=" + u.certificate)

	u.sh(u.example("berth member add 'oidc:"))
	u.profile += u.example("export EXLS_AUTH0")
	return u
}

func (u *exlsUser) checkGuideExample() {
	u.jupyter("--name", "quay.io/jupyter/pytorch-notebook:cuda12-latest")

	var shown string
	for command := range strings.Lines(u.example("exls login")) {
		if strings.Contains(command, " deploy ") {
			u.deployWithPassword(command, "opensesame")
			continue
		}
		shown = u.sh(command)
	}
	wantText(u.T, shown, "RUNNING", "oidc:"+auth0UserID)

	notebook := u.find(`http://[\d.]+:\d+`, shown)
	u.wantStatus(notebook+"/api/contents?token=opensesame", http.StatusOK)
	u.wantStatus(notebook+"/api/contents?token=wrong", http.StatusForbidden)

	u.sh(u.example("exls workspaces delete"))
	u.Eventually("exls no longer lists the notebook", func(context.Context) error {
		if listed := u.sh("exls workspaces list"); !strings.Contains(listed, "No workspaces found") {
			return errors.New(listed)
		}
		return nil
	})
}

// deployWithPassword runs a deploy command and answers its questions. The password prompt would swallow answers that
// are typed ahead, so they wait for the next question.
func (u *exlsUser) deployWithPassword(command, password string) {
	const script = `
		: >screen
		{
			echo %s
			until grep -qi -e edit -e exited screen; do sleep 0.1; done
			printf %s
		} | %s >screen 2>&1 || { cat screen; exit 1; }`
	deploy := fmt.Sprintf("(trap 'echo exited' EXIT; %s)", strings.TrimSpace(command))
	u.sh(fmt.Sprintf(script, password, deployAnswers, deploy))
}

func (u *exlsUser) checkDevPod() {
	u.importBuilt(ociarchive.Options{Name: "docker.io/library/debian:12"})
	u.sh("ssh-keygen -q -t ed25519 -N '' -f desktop; ssh-keygen -q -t ed25519 -N '' -f laptop")

	refused, _ := u.try("exls workspaces deploy dev-pod --ssh-password opensesame", deployAnswers)
	wantText(u.T, refused, "password login isn't supported")

	// The SSH command that exls prints must work, although it names a user that the image doesn't have.
	shown := u.shWithInput("exls workspaces deploy dev-pod --name pod --ssh-public-key desktop.pub --wait-for-ready", deployAnswers)
	ssh := u.find(`ssh -p \d+ dev@[\d.]+`, shown) +
		" -F none -o BatchMode=yes -o StrictHostKeyChecking=no -o UserKnownHostsFile=/dev/null -o LogLevel=ERROR"
	equal(u.T, "the output of ssh", u.sh(ssh+" -i desktop echo hello"), "hello\n")

	// An imported key opens an instance that's already running.
	u.sh("exls management ssh-keys import --name laptop --key-path laptop")
	wantText(u.T, u.sh("exls management ssh-keys list"), "laptop")
	u.Eventually("the imported key works", func(context.Context) error {
		_, err := u.try(ssh+" -i laptop true", "")
		return err
	})

	// Both keys expire with the login.
	for _, path := range []string{"instances/pod", "workspaces/default/ssh-keys"} {
		response := u.sh(`curl -sSf -H "Authorization: Bearer $(exls get-token)" http://` + u.HTTP + "/berth/v1/" + path)
		wantText(u.T, response, u.tenant.expiry.UTC().Format(time.RFC3339))
	}

	u.sh("exls management ssh-keys delete laptop")
	u.Eventually("the deleted key is refused", func(context.Context) error {
		if _, err := u.try(ssh+" -i laptop true", ""); err == nil {
			return errors.New("the key still works")
		}
		return nil
	})
}

// checkMarimo deploys marimo to a second workspace, using remote access and the workspace prefix.
func (u *exlsUser) checkMarimo() {
	u.installMarimoTemplate()
	u.Run("workspace", "create", "vision")
	u.Run("member", "add", "oidc:"+auth0UserID, "--workspace", "vision")
	inVision := u.example("/w/vision/v1")

	deploy := "exls workspaces deploy marimo --name cells --password opensesame --wait-for-ready"
	shown := u.shWithInput(inVision+deploy, deployAnswers)
	notebook := u.find(`http://[\d.]+:\d+`, shown)
	u.wantStatus(notebook+"/api/status?access_token=opensesame", http.StatusOK)
	u.wantStatus(notebook+"/api/status?access_token=wrong", http.StatusUnauthorized)

	if listed := u.sh(inVision + "exls workspaces list"); strings.Contains(listed, "pod") {
		u.T.Errorf("the list for vision has another workspace's instance:\n%s", listed)
	}

	// Without the prefix, exls can list, show and delete instances in both workspaces.
	wantText(u.T, u.sh("exls workspaces list"), "pod", "cells")
	wantText(u.T, u.sh("exls workspaces get cells"), "vision")
	u.sh("exls workspaces delete cells --yes")
}

// installMarimoTemplate installs the example template. In place of marimo's image, it gets an image with the host's C
// library and a share with the real marimo.
func (u *exlsUser) installMarimoTemplate() {
	bin := pypi.Bin(u.T, u.build, "marimo==0.26.1")

	files := map[string][]byte{}
	const libraries = `ldd /bin/sh; for name in m dl rt util pthread; do ls /lib/$(uname -m)-linux-gnu/lib$name.so.?; done`
	for path := range strings.FieldsSeq(u.sh(libraries)) {
		if !filepath.IsAbs(path) {
			continue
		}
		content, err := os.ReadFile(path)
		if err != nil {
			u.T.Fatal(err)
		}
		files[path[1:]] = content
	}
	u.importBuilt(ociarchive.Options{Name: "ghcr.io/marimo-team/marimo:latest", Files: files, Config: func(c *v1.Config) {
		c.Entrypoint = nil
		c.Env = []string{"PATH=" + bin + ":/bin"}
	}})

	template, err := os.ReadFile("../../docs/examples/marimo.yaml")
	if err != nil {
		u.T.Fatal(err)
	}
	withShare := fmt.Sprintf("%sshares: ['build:%s']\n", template, u.build)
	u.shWithInput("cat >marimo.yaml; berth template create -f marimo.yaml", withShare)
}

func (u *exlsUser) checkOtherCommands() {
	wantText(u.T, u.sh("exls clusters list"), "READY")
	wantText(u.T, u.sh("exls nodes list"), "DEPLOYED")
	wantText(u.T, u.sh("exls management workspace-templates list"), "jupyter-notebook")

	refused, _ := u.try("exls workspaces deploy llm-inference --hf-token token --model-name lab/model", deployAnswers)
	wantText(u.T, refused, "Workspace template", "not found")
}

// find returns the first match of a regular expression in the output of exls.
func (u *exlsUser) find(pattern, output string) string {
	u.T.Helper()
	match := regexp.MustCompile(pattern).FindString(output)
	if match == "" {
		u.T.Fatalf("exls printed nothing that matches %s:\n%s", pattern, output)
	}
	return match
}

func (u *exlsUser) wantStatus(url string, want int) {
	u.T.Helper()
	status, _ := get(u.T, url)
	equal(u.T, "the status of "+url, status, want)
}
