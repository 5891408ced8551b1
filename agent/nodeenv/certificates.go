package nodeenv

import (
	"encoding/pem"
	"fmt"
	"os"
	"path"
	"strings"

	"berth/internal/message"
)

// An operator can set SSL_CERT_FILE to a file of certificates on the node. Each container then gets a copy of that
// file, along with the variables that make programs trust the certificates in it.

const certificateVariable = "SSL_CERT_FILE"

// Names of the files that Env.Files returns.
const (
	bundleName    = "ca-certificates.crt"
	aptConfigName = "apt.conf"
	wgetrcName    = "wgetrc"
)

// bundleVariables are the variables through which programs find a file of trusted certificates.
var bundleVariables = []string{
	certificateVariable, // OpenSSL, Go, uv, httpx
	"AWS_CA_BUNDLE",
	"CARGO_HTTP_CAINFO",
	"CONDA_SSL_VERIFY",
	"CURL_CA_BUNDLE",
	"GIT_SSL_CAINFO",
	"GRPC_DEFAULT_SSL_ROOTS_FILE_PATH",
	"MAMBA_SSL_VERIFY",
	"NODE_EXTRA_CA_CERTS",
	"PIP_CERT",
	"REQUESTS_CA_BUNDLE",
}

// systemBundles lists where distributions keep the certificates that the host trusts.
var systemBundles = []string{
	"/etc/ssl/certs/ca-certificates.crt", // Debian and Ubuntu
	"/etc/pki/tls/certs/ca-bundle.crt",   // Red Hat and its relatives
	"/etc/ssl/ca-bundle.pem",             // SUSE
}

// loadCertificates reads the file that SSL_CERT_FILE names into e.certificates.
func (e *Env) loadCertificates() error {
	file := e.plain[certificateVariable]

	// Paths on the node don't work in a container. Drop the variables that name this file, since certificateVariables
	// will point them at the copy, and reject those that name any other file.
	for _, name := range bundleVariables {
		value, isSet := e.plain[name]
		switch {
		case isSet && value == file:
			delete(e.plain, name)
		case path.IsAbs(value):
			return message.Errorf("env.%s names a file that containers don't have", name).
				Advise("Set only %s. Containers get a copy of that file, and %s names it too", certificateVariable, name)
		}
	}
	if file == "" {
		return nil
	}

	if !path.IsAbs(file) {
		return fmt.Errorf("env.%s must be an absolute path (got %q)", certificateVariable, file)
	}
	own, err := os.ReadFile(file) // #nosec G304 -- the operator names it
	if err != nil {
		return fmt.Errorf("env.%s: %w", certificateVariable, err)
	}
	if onlyCertificates(own) == "" {
		return fmt.Errorf("env.%s: %s contains no certificates in PEM format", certificateVariable, file)
	}

	// The variables replace a program's own list. If the file has only the site's authority, public servers would no
	// longer be trusted, so add the host's list.
	e.certificates = onlyCertificates(own, readSystemBundle())
	return nil
}

func readSystemBundle() []byte {
	for _, file := range systemBundles {
		if text, err := os.ReadFile(file); err == nil { // #nosec G304 -- listed above
			return text
		}
	}
	return nil
}

// onlyCertificates returns the distinct certificates in PEM files. It leaves out everything else, because a proxy's
// certificate often shares a file with its private key.
func onlyCertificates(files ...[]byte) string {
	var bundle strings.Builder
	seen := map[string]bool{}
	for _, text := range files {
		for block, rest := pem.Decode(text); block != nil; block, rest = pem.Decode(rest) {
			if block.Type == "CERTIFICATE" && !seen[string(block.Bytes)] {
				seen[string(block.Bytes)] = true
				bundle.Write(pem.EncodeToMemory(block))
			}
		}
	}
	return bundle.String()
}

// Files returns the contents of the files that Variables refers to, keyed by name. dir is where a container sees them.
func (e *Env) Files(dir string) map[string]string {
	if e.certificates == "" {
		return nil
	}

	// apt and wget have no variable for certificates, but they do have one for a config file.
	bundle := path.Join(dir, bundleName)
	return map[string]string{
		bundleName:    e.certificates,
		aptConfigName: fmt.Sprintf("Acquire::https::CAInfo %q;\n", bundle),
		wgetrcName:    "ca_certificate = " + bundle + "\n",
	}
}

// certificateVariables returns the variables that point programs at Files.
func (e *Env) certificateVariables(dir string) map[string]string {
	variables := map[string]string{}
	if e.certificates == "" {
		return variables
	}

	for _, name := range bundleVariables {
		variables[name] = path.Join(dir, bundleName)
	}
	variables["APT_CONFIG"] = path.Join(dir, aptConfigName)
	variables["SYSTEM_WGETRC"] = path.Join(dir, wgetrcName)
	return variables
}
