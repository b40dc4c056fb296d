// go-control-plane for the measurements in benches/load. The commands are described in benches/load/src/server.rs.
package main

import (
	"bufio"
	"flag"
	"fmt"
	"log"
	"os"

	"github.com/envoyproxy/go-control-plane/pkg/cache/types"
	"github.com/envoyproxy/go-control-plane/pkg/cache/v3"
	"github.com/envoyproxy/go-control-plane/pkg/resource/v3"

	"portolan-peer/internal/peer"
)

// store has the resources of all groups.
type store interface {
	cache.Cache
	// update adds or replaces resources in each of these groups.
	update(groups []string, url string, revision int, messages ...types.Resource)
}

func main() {
	isLinear := flag.Bool("linear", false, "use a LinearCache for each group and type")
	directory := flag.String("tls", "", "require mutual TLS with the files in this directory")
	peer.Check(flag.CommandLine.Parse(os.Args[2:]))
	var served store = &snapshots{Snapshots: peer.NewSnapshots()}
	if *isLinear {
		served = newLinear()
	}
	peer.Serve(os.Args[1], *directory, served)

	var groups []string
	var size int
	// Revision 0 publishes all resources of a type, and each later revision changes one.
	publish := func(url string, revision int, build func(i, revision int) types.Resource) {
		messages := []types.Resource{build(revision*7919%size, revision)}
		for i := 1; revision == 0 && i < size; i++ {
			messages = append(messages, build(i, 0))
		}
		served.update(groups, url, revision, messages...)
		fmt.Println("ok")
	}
	cluster := func(i, revision int) types.Resource { return peer.Cluster(i, revision) }
	for lines := bufio.NewScanner(os.Stdin); lines.Scan(); {
		var command string
		var first, second int
		// Only `load` has a second number.
		_, _ = fmt.Sscan(lines.Text(), &command, &first, &second)
		switch command {
		case "load":
			groups, size = make([]string, first), second
			for g := range groups {
				groups[g] = fmt.Sprint("g", g)
			}
			publish(resource.ClusterType, 0, cluster)
		case "cluster":
			go publish(resource.ClusterType, first, cluster)
		case "endpoints":
			publish(resource.EndpointType, first, peer.Assignment)
		case "bystander":
			served.update([]string{"bystander"}, resource.ClusterType, first, cluster(0, first))
		default:
			log.Fatal("unknown command: ", command)
		}
	}
}
