module oxkeeper/zktest

go 1.18
