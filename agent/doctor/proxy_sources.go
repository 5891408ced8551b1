package doctor

import (
	"cmp"
	"encoding/json"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"berth/internal/webproxy"
)

// A source is a place that may have another program's proxy setting. It's either the path of a file, or environment,
// which stands for this process's environment variables.
const environment = "environment"

// proxySources lists the sources in the order in which they're searched. The package managers' files come last,
// because their proxy may be a cache that serves only packages. The files of users other than root are left out,
// because those users could name a proxy that they control.
var proxySources = []string{
	"/etc/systemd/system/berthd.service.d/*.conf",
	"/etc/environment",
	"/etc/systemd/system/docker.service.d/*.conf",
	"/etc/docker/daemon.json",
	"/root/.docker/config.json",
	environment,
	"/etc/profile.d/*.sh",
	"/etc/profile",
	"/etc/bash.bashrc",
	"/etc/bashrc",
	"/root/.bashrc",
	"/root/.bash_profile",
	"/root/.profile",
	"/etc/apt/apt.conf",
	"/etc/apt/apt.conf.d/*",
	"/etc/dnf/dnf.conf",
	"/etc/yum.conf",
}

var (
	// proxySetting captures the scheme, login and address of a proxy in any of proxySources. For example:
	//
	//	export https_proxy=http://ana:secret@proxy.lab:3128
	//	"httpsProxy": "http://proxy.lab:3128",
	//	Acquire::http::Proxy "http://proxy.lab:3128/";
	//	proxy=proxy.lab:3128
	proxySetting = regexp.MustCompile(`(?i)(?:https?(?:[_-]|::)?proxy|all_proxy|^proxy)"?[ =:]+["']?` +
		`(?:(https?|socks5h?)://)?(?:([^\s"']*)@)?([\w.-]+(?::\d+)?)/?(?:[\s"';,]|$)`)

	// noProxySetting captures a list of hosts, either in quotes or joined by commas. For example:
	//
	//	"noProxy": "localhost .lab",
	//	no_proxy=localhost, .lab
	noProxySetting = regexp.MustCompile(`(?im)^[^#\n]*no[_-]?proxy"? *[=:] *` +
		`(?:["']([^"'\n]*)["']|([^\s"';,]+(?: *, *[^\s"';,]+)*))`)

	// dnf and yum have separate settings for the login.
	dnfUser     = regexp.MustCompile(`(?m)^proxy_username *= *(\S.*)`)
	dnfPassword = regexp.MustCompile(`(?m)^proxy_password *= *(\S.*)`)
)

// foundProxy is a proxy setting of another program.
type foundProxy struct {
	source  string
	url     url.URL // may include a password
	noProxy string
}

// ReadProxy returns the variables for berthd's [env] table that match the proxy in another program's config file, or in
// "environment". They may include a password.
func (h Host) ReadProxy(source string) (variables map[string]string, ok bool) {
	found, ok := h.parseProxy(source)
	if !ok {
		return nil, false
	}

	variables = map[string]string{"HTTPS_PROXY": found.url.String()}
	if found.noProxy != "" {
		variables[webproxy.NoProxy] = found.noProxy
	}
	return variables, true
}

// findProxy returns the first proxy that's set in proxySources.
func (h Host) findProxy() (foundProxy, bool) {
	for _, pattern := range proxySources {
		sources := []string{environment}
		if pattern != environment {
			sources = h.glob(pattern)
		}

		for _, source := range sources {
			if found, ok := h.parseProxy(source); ok {
				return found, true
			}
		}
	}
	return foundProxy{}, false
}

// parseProxy returns the first proxy that's set in one source.
func (h Host) parseProxy(source string) (foundProxy, bool) {
	text := strings.Join(h.Environ, "\n")
	if source != environment {
		text = h.read(source)
	}

	for line := range strings.Lines(text) {
		line = strings.TrimSpace(line)
		match := proxySetting.FindStringSubmatch(line)
		comment := strings.HasPrefix(line, "#") || strings.HasPrefix(line, "//") || strings.HasPrefix(line, ";")
		if match == nil || comment {
			continue
		}

		// Words such as apt's DIRECT and dnf's _none_ turn the proxy off.
		scheme, login, address := match[1], match[2], match[3]
		if scheme == "" && !strings.Contains(address, ":") {
			continue
		}

		proxy := url.URL{Scheme: cmp.Or(strings.ToLower(scheme), "http"), Host: address}
		if login != "" {
			proxy.User = parseLogin(unquoteLogin(source, login))
		} else if user := firstGroup(dnfUser, text); user != "" {
			proxy.User = url.UserPassword(user, firstGroup(dnfPassword, text))
		}
		return foundProxy{source: source, url: proxy, noProxy: parseNoProxy(text)}, true
	}
	return foundProxy{}, false
}

// unquoteLogin removes the escapes that the format of source requires.
func unquoteLogin(source, login string) string {
	switch {
	case source == environment:
		return login
	case strings.HasSuffix(source, ".json"):
		_ = json.Unmarshal([]byte(`"`+login+`"`), &login) // an invalid string stays as it is
		return login
	case strings.HasPrefix(source, "/etc/systemd/"):
		return strings.NewReplacer("%%", "%", `\\`, `\`).Replace(login)
	}
	return strings.NewReplacer(`\\`, `\`, `\$`, "$").Replace(login)
}

// parseLogin parses the USER:PASSWORD of a URL. Like curl, it accepts characters that should have been escaped, such as
// the backslash after a Windows domain.
func parseLogin(login string) *url.Userinfo {
	unescape := func(text string) string {
		if plain, err := url.PathUnescape(text); err == nil {
			return plain
		}
		return text
	}

	user, password, _ := strings.Cut(login, ":")
	return url.UserPassword(unescape(user), unescape(password))
}

// parseNoProxy returns the hosts that text exempts from the proxy, joined by commas.
func parseNoProxy(text string) string {
	hosts := strings.Fields(strings.ReplaceAll(firstGroup(noProxySetting, text), ",", " "))

	// Drop entries that can't be host names, such as a shell's $no_proxy or $(hostname).
	hosts = slices.DeleteFunc(hosts, func(host string) bool { return strings.ContainsAny(host, "$=@()`") })

	// Normalize the list as berthd would when it reads the variable. That drops duplicates and rewrites wildcards.
	variables := map[string]string{webproxy.NoProxy: strings.Join(hosts, ",")}
	return webproxy.FromVariables(variables).NoProxy
}

// firstGroup returns the first group that isn't empty in the first match of pattern, or "" if there is none.
func firstGroup(pattern *regexp.Regexp, text string) string {
	match := pattern.FindStringSubmatch(text)
	if match == nil {
		return ""
	}
	return strings.TrimSpace(cmp.Or(match[1:]...))
}
