// Package apicompat has the test that fails when an OpenAPI document changes incompatibly from the released one.
//
// The directory released holds the documents of the last release, so the test needs no git history.
// "make api-baseline" replaces them when a release is made. This is a module of its own, which keeps oasdiff out of
// the broker's dependencies.
package apicompat
