package emq

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lacewing-mqtt/lacewing/internal/lazyregexp"
)

// Limits for requests to the old broker.
const (
	callTimeout  = time.Minute
	maxResponse  = 64 << 20 // bytes
	maxRedirects = 5
	maxFailures  = 3 // consecutive requests without a response, after which the client gives up
	pageSize     = 5000
	maxPages     = 2000
	maxPasses    = 4
)

var (
	errBadResponse  = errors.New("the response is not in the format of the EMQ API")
	errListChanging = errors.New("the list kept changing while it was read")
)

// status is an HTTP status other than 200.
type status int

func (s status) Error() string { return fmt.Sprintf("HTTP %d %s", int(s), http.StatusText(int(s))) }

// client makes requests to one version of the API.
type client struct {
	http     *http.Client
	base     string // without credentials and /api/vN
	user     *url.Userinfo
	token    string // replaces user after a login to API v5
	version  int
	failures int
}

var apiSuffix = lazyregexp.New(`(/api(?:/v([2-5]))?)?/*$`)

// newClient returns a client for the API version at the end of the URL path, or with version 0 if there is none.
func newClient(address *url.URL) *client {
	path := address.EscapedPath()
	end := apiSuffix().FindStringSubmatch(path)
	version, _ := strconv.Atoi(end[2]) // a digit, or empty for 0
	return &client{
		base: address.Scheme + "://" + address.Host + strings.TrimSuffix(path, end[0]), user: address.User, version: version,
		http: &http.Client{
			Timeout: callTimeout, Transport: &http.Transport{Proxy: http.ProxyFromEnvironment},
			CheckRedirect: func(to *http.Request, via []*http.Request) error {
				if to.URL.Host != address.Host || to.URL.Scheme != address.Scheme || len(via) > maxRedirects {
					return http.ErrUseLastResponse
				}
				return nil
			},
		},
	}
}

// body returns the decoded JSON of the response to a GET, even for an error status.
func (c *client) body(ctx context.Context, path string) (any, error) {
	return decode(c.do(ctx, http.MethodGet, path, nil, maxResponse))
}

func decode(b []byte, err error) (body any, _ error) {
	if json.Unmarshal(b, &body) != nil && err == nil {
		err = errBadResponse
	}
	return body, err
}

// do sends a request with an optional JSON body, and returns the response's body, even for an error status. Errors never
// quote the body, which may contain secrets.
func (c *client) do(ctx context.Context, method, path string, body []byte, limit int) ([]byte, error) {
	if c.failures >= maxFailures {
		return nil, errors.New("the broker has stopped responding")
	}
	req, err := http.NewRequestWithContext(ctx, method, fmt.Sprintf("%s/api/v%d/%s", c.base, c.version, path), bytes.NewReader(body))
	if err != nil {
		return nil, cause(err)
	}
	if body != nil {
		req.Header.Set("Content-Type", "application/json")
	}
	if c.version == 5 && path == "configs" { // the JSON form omits parts of the configuration
		req.Header.Set("Accept", "text/plain")
	}
	if secret, _ := c.user.Password(); c.token != "" {
		req.Header.Set("Authorization", "Bearer "+c.token)
	} else if c.user != nil {
		req.SetBasicAuth(c.user.Username(), secret)
	}
	c.failures++
	res, err := c.http.Do(req)
	if err != nil {
		return nil, cause(err)
	}
	defer res.Body.Close() // the body is only read, so the error does not matter
	b, err := io.ReadAll(io.LimitReader(res.Body, int64(limit)+1))
	if err != nil {
		return nil, err
	}
	c.failures = 0
	switch {
	case len(b) > limit:
		return nil, fmt.Errorf("the response is larger than %d bytes", limit)
	case res.StatusCode != http.StatusOK && res.StatusCode != http.StatusNoContent:
		return b, status(res.StatusCode)
	}
	return b, nil
}

// response is an API response without the envelope, which differs between versions and dialects.
type response struct {
	data  any
	meta  object // paging information
	coded bool   // the envelope had a code field
}

func (c *client) get(ctx context.Context, path string) (response, error) {
	body, err := c.body(ctx, path)
	switch o := asObject(body); {
	case err != nil:
		return response{}, err
	case o.number("code") != 0:
		return response{}, fmt.Errorf("the API returned error code %d", o.number("code"))
	case asObject(o["result"])["objects"] != nil:
		return response{asObject(o["result"])["objects"], asObject(o["result"]), true}, nil
	case o["result"] != nil:
		return response{o["result"], nil, true}, nil
	case o["code"] != nil, c.version == 5 && o["data"] != nil:
		return response{o["data"], asObject(o["meta"]), true}, nil
	case o["items"] != nil:
		return response{o["items"], asObject(o["meta"]), false}, nil
	}
	return response{data: body}, nil
}

// array is like get, for a call that returns an array.
func (c *client) array(ctx context.Context, path string) ([]object, response, error) {
	a, err := c.get(ctx, path)
	if _, ok := a.data.([]any); err == nil && !ok {
		err = errBadResponse
	}
	return objects(a.data), a, err
}

// rowID identifies a row of a list.
type rowID [2]string

func (o object) clientID() string { return o.text("client_id", "clientid") }

func (o object) id() rowID {
	if o["expected_at"] != nil { // a delayed message
		return rowID{o.text("msgid")}
	}
	return rowID{o.text("client_id", "clientid", "who", "username"), o.text("topic", "as")}
}

// pages calls take once for each row of a paged list. If a row is deleted during paging, a later row moves to a page
// that was already read and is missed. So a list with several pages is reread until a pass finds no new row for which
// take returns true.
func (c *client) pages(ctx context.Context, path string, take func(object) (counts bool)) error {
	seen := map[rowID]bool{}
	for pass := range maxPasses {
		foundNew := pass == 0
		pages, err := c.pass(ctx, path, func(o object) {
			if !seen[o.id()] {
				seen[o.id()] = true
				foundNew = take(o) || foundNew
			}
		})
		if err != nil || pages == 1 || !foundNew {
			return err
		}
	}
	return errListChanging
}

func (c *client) pass(ctx context.Context, path string, each func(object)) (pages int, err error) {
	query := "%s?_page=%d&_limit=%d"
	if c.version == 2 {
		query = "%s?curr_page=%d&page_size=%d"
	} else if c.version == 5 {
		query = "%s?page=%d&limit=%d"
	}
	var got int64
	var before []rowID
	for page := 1; page <= maxPages; page++ {
		rows, a, err := c.array(ctx, fmt.Sprintf(query, path, page, pageSize))
		if err != nil || len(rows) == 0 {
			return page, err
		}
		ids := make([]rowID, len(rows))
		for i, o := range rows {
			ids[i] = o.id()
			each(o)
		}
		if slices.Equal(ids, before) {
			return page, errors.New("the broker returned the same page twice")
		}
		before, got = ids, got+int64(len(rows))
		if !a.meta.is("hasnext") && got >= a.meta.number("count", "total_num") && len(rows) != pageSize {
			return page, nil
		}
	}
	return maxPages, fmt.Errorf("the list did not end after %d pages", maxPages)
}
