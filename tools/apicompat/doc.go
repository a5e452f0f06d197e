// Package apicompat has the test that fails when the document of a REST API for users changes incompatibly from the
// released one. Its subpackage gonames does the same for the frozen Go names.
//
// The directory released holds the documents and names of the last release, so the tests need no git history.
// "make api-baseline" replaces them when a release is made. This is a module of its own, which keeps oasdiff out of
// the broker's dependencies.
package apicompat
