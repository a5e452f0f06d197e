package authhttp

import (
	"errors"
	"net/url"
	"strings"

	"github.com/lacewing-mqtt/lacewing/plugins/internal/placeholder"
)

// target is the path and the query of a URL that has placeholders. A nil target has none.
type target struct{ path, query placeholder.Text }

// splitURL splits a URL after its host and port.
func splitURL(text string) (server, rest string) {
	_, afterScheme, _ := strings.Cut(text, "//")
	i := strings.IndexAny(afterScheme, "/?#")
	if i < 0 {
		return text, ""
	}
	return strings.TrimSuffix(text, afterScheme[i:]), afterScheme[i:]
}

func parseTarget(text string, known []string) (t *target, err error) {
	_, rest := splitURL(text)
	if rest, _, _ = strings.Cut(rest, "#"); !strings.Contains(rest, "${") {
		return nil, nil
	}
	path, query, _ := strings.Cut(strings.ReplaceAll(rest, "%", "${%}"), "?")
	t = &target{}
	if t.path, err = placeholder.Compile(path, known); err != nil {
		return nil, err
	}
	t.query, err = placeholder.Compile(query, known)
	return t, err
}

func (t *target) uses(name string) bool { return t != nil && (t.path.Uses(name) || t.query.Uses(name)) }

// fill sets the path and the query of u. It rejects a value that could make the path select another resource, even on a
// server that decodes the path before it routes the request.
func (t *target) fill(u *url.URL, values placeholder.Values) (err error) {
	if t == nil {
		return nil
	}
	isSafe := true
	u.RawPath = t.path.FillMissing(values, func(value string) string {
		isSafe = isSafe && strings.Trim(value, ". ") != "" && !strings.ContainsAny(value, `/\;`)
		return strings.ReplaceAll(url.QueryEscape(value), "+", "%20")
	}, "")
	if !isSafe {
		return errors.New(`a value in the path of the URL is empty, has only dots, or contains /, \ or a semicolon`)
	}
	u.RawQuery = t.query.FillMissing(values, url.QueryEscape, "")
	u.Path, err = url.PathUnescape(u.RawPath)
	return err
}
