package access

import (
	"maps"
	"net/http"
	"slices"
	"strings"
)

// This file filters the headers that pass between visitors and containers. A container isn't trusted, so it never
// sees berth's credentials, and its responses can't affect anything but its own web app.

// isBerthCookie reports whether a cookie belongs to berth.
func isBerthCookie(cookie string) bool {
	// A browser sends the nameless cookie "=berth_session=x" back as "berth_session=x".
	cookie = strings.TrimLeft(cookie, "= \t")

	name, _, _ := strings.Cut(cookie, "=")
	name = strings.TrimPrefix(strings.ToLower(name), "__host-")
	return strings.HasPrefix(name, "berth_")
}

// removeCredentials removes berth's cookies and API keys from a request to a container.
func removeCredentials(h http.Header) {
	var others []string
	for _, line := range h.Values("Cookie") {
		cookies := strings.Split(line, ";")
		others = append(others, slices.DeleteFunc(cookies, isBerthCookie)...)
	}
	h.Del("Cookie")
	if len(others) > 0 {
		h.Set("Cookie", strings.TrimSpace(strings.Join(others, ";")))
	}

	// Basic authentication encodes the key, so the search below wouldn't find it.
	user, password, _ := (&http.Request{Header: h}).BasicAuth()
	if isAPIKey(user) || isAPIKey(password) {
		h.Del("Authorization")
	}

	// A request can carry more than one key, so repeat until none is left.
	for key := credential(h); isAPIKey(key); key = credential(h) {
		removeHeadersWith(h, key)
	}
	if isAPIKey(h.Get("X-Api-Key")) {
		h.Del("X-Api-Key")
	}
}

// removeHeadersWith removes every header that contains secret, since some clients send their key in more than one.
func removeHeadersWith(h http.Header, secret string) {
	maps.DeleteFunc(h, func(_ string, values []string) bool {
		return secret != "" && strings.Contains(strings.Join(values, ","), secret)
	})
}

// cleanWebAppResponse removes everything from a response's headers that could have an effect beyond this web app:
// berth's cookies, the Domain attribute of other cookies, instructions to the browser about other hostnames or future
// instances, and instructions to a reverse proxy.
func cleanWebAppResponse(h http.Header) {
	blocked := []string{
		"Clear-Site-Data",
		"Service-Worker-Allowed",
		"Alt-Svc",
		"Strict-Transport-Security",
		"Nel",
		"Report-To",
		"X-Request-Id",
	}
	for _, name := range blocked {
		h.Del(name)
	}
	maps.DeleteFunc(h, func(name string, _ []string) bool { return strings.HasPrefix(name, "X-Accel-") })

	cookies := slices.DeleteFunc(h.Values("Set-Cookie"), isBerthCookie)
	h.Del("Set-Cookie")
	for _, cookie := range cookies {
		parts := strings.Split(cookie, ";") // name and value, then the attributes
		attributes := slices.DeleteFunc(parts[1:], func(attribute string) bool {
			name, _, _ := strings.Cut(attribute, "=")
			return strings.EqualFold(strings.TrimSpace(name), "domain")
		})
		parts = append(parts[:1], attributes...)
		h.Add("Set-Cookie", strings.Join(parts, ";"))
	}
}
