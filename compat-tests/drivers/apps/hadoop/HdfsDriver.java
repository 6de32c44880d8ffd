import java.net.URI;
import java.util.List;
import org.apache.hadoop.fs.FileSystem;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.HdfsConfiguration;

/** Writes files by way of the active NameNode. ZooKeeper only decides which one that is. */
final class HdfsDriver extends Driver {
    private FileSystem files;

    @Override
    void connect() throws Exception {
        files = FileSystem.get(URI.create("hdfs://cluster"), new HdfsConfiguration());
    }

    private static String inState(String state) throws Exception {
        return either("namenode", name -> {
            String status = get(name, "/jmx?qry=Hadoop:service=NameNode,name=NameNodeStatus");
            require(status.contains('"' + state + '"'), "none is " + state);
            return name;
        });
    }

    @Override
    void whole() throws Exception {
        require(!inState("standby").equals(leader()), "they are changing places");
        require(0 < files.getStatus().getCapacity(), "no DataNode");
    }

    @Override
    void work(int number) throws Exception {
        try (var file = files.create(new Path("/load/" + number))) {
            file.writeInt(number);
        }
    }

    @Override
    String change(String name) throws Exception {
        require(files.mkdirs(new Path("/" + name)), name);
        return "a directory is made";
    }

    @Override
    String leader() throws Exception {
        return inState("active");
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        for (int number : works) {
            try (var file = files.open(new Path("/load/" + number))) {
                check(file.readInt() == number, "file " + number);
            }
        }
        for (String name : changes) {
            check(files.exists(new Path("/" + name)), "no " + name);
        }
        return "files";
    }
}
