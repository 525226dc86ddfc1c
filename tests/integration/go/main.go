// One script for two Go clients: `clients franz-go|sarama BOOTSTRAP TOPIC`; with `steady-` before the client, work without
// an end (steady.go); with `late-`, a topic that no broker knows of yet (late.go); with `fresh-`, new clients for
// new topics and users (fresh.go), which take no TOPIC. `clients judge` is no client (judge.go).
// With `admin-`, also before kafka-go, metadata alone (admin.go); `dial-kafka-go` is in segmentio.go.
// `clients driven franz-go|sarama|kafka-go` obeys the comparison of records (driven.go).
//
// Prints `NAME = VALUE` for everything that the client has seen, `settle` where the next read shall show the last write,
// and `spread` where every broker shall know of it: it waits for a line then.
package main

import (
	"bufio"
	"fmt"
	"os"
	"sort"
	"strings"
	"time"
)

const (
	records = 3000
	timeout = 60 * time.Second
)

var orders = bufio.NewReader(os.Stdin)

func see(name string, value any) {
	fmt.Printf("%s = %v\n", name, value)
}

func settle() { order("settle") }

func order(name string) {
	fmt.Println(name)
	if _, err := orders.ReadString('\n'); err != nil {
		os.Exit(1)
	}
}

func check(err error) {
	if err != nil {
		fmt.Fprintln(os.Stderr, err)
		os.Exit(1)
	}
}

func value(number int) string {
	return fmt.Sprintf("value-%d", number)
}

// summary says how many values there are, how many different ones, and the first and the last of them.
func summary(values []string) string {
	different := map[string]bool{}
	for _, each := range values {
		different[each] = true
	}
	sorted := make([]string, 0, len(different))
	for each := range different {
		sorted = append(sorted, each)
	}
	sort.Strings(sorted)
	if len(sorted) == 0 {
		return "none"
	}
	return fmt.Sprintf("%d, %d different, %s to %s", len(values), len(sorted), sorted[0], sorted[len(sorted)-1])
}

func joined(parts []string) string {
	sort.Strings(parts)
	return strings.Join(parts, " ")
}

func main() {
	switch os.Args[1] {
	case "judge":
		judge()
		return
	case "fresh-franz-go":
		freshFranz(strings.Split(os.Args[2], ","))
		return
	case "driven":
		obey(libraries[os.Args[2]])
		return
	case "bad-filter-sarama":
		listAclsWithBadFilter(os.Args[2])
		return
	case "dial-kafka-go":
		dialLeaders(os.Args[2])
		return
	case "fresh-sarama":
		freshShop(strings.Split(os.Args[2], ","))
		return
	}
	client, bootstrap, topic := os.Args[1], os.Args[2], os.Args[3]
	switch client {
	case "franz-go":
		franz(strings.Split(bootstrap, ","), topic)
	case "sarama":
		shop(strings.Split(bootstrap, ","), topic)
	case "admin-franz-go":
		adminFranz(strings.Split(bootstrap, ","), topic)
	case "admin-sarama":
		adminSarama(strings.Split(bootstrap, ","), topic)
	case "admin-kafka-go":
		adminKafkaGo(strings.Split(bootstrap, ","), topic)
	case "late-franz-go":
		lateFranz(strings.Split(bootstrap, ","), topic)
	case "late-sarama":
		lateShop(strings.Split(bootstrap, ","), topic)
	case "steady-franz-go":
		steadyFranz(strings.Split(bootstrap, ","), topic)
		return
	case "steady-sarama":
		steadyShop(strings.Split(bootstrap, ","), topic)
		return
	default:
		check(fmt.Errorf("no client %q", client))
	}
	see("done", "yes")
}
