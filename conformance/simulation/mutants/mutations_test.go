package main

import "testing"

// TestMutationsFit checks that the text of each mutation occurs exactly once in its file.
func TestMutationsFit(t *testing.T) {
	if err := suite.Fits("../../.."); err != nil {
		t.Error(err)
	}
}
