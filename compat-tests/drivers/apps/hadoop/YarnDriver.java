import java.util.EnumSet;
import java.util.List;
import org.apache.hadoop.yarn.api.records.ApplicationId;
import org.apache.hadoop.yarn.api.records.ApplicationReport;
import org.apache.hadoop.yarn.api.records.ContainerLaunchContext;
import org.apache.hadoop.yarn.api.records.YarnApplicationState;
import org.apache.hadoop.yarn.client.api.YarnClient;
import org.apache.hadoop.yarn.conf.YarnConfiguration;
import org.apache.hadoop.yarn.util.Records;

/** Submits applications, which YARN stores in ZooKeeper. Their masters are unmanaged, so no node is needed. */
final class YarnDriver extends Driver {
    private final YarnClient client = YarnClient.createYarnClient();

    @Override
    void connect() {
        client.init(new YarnConfiguration());
        client.start();
    }

    private static String inState(String state) throws Exception {
        return either("manager", name -> {
            require(get(name, "/ws/v1/cluster/info").contains("\"haState\":\"" + state), "none is " + state);
            return name;
        });
    }

    @Override
    void whole() throws Exception {
        require(!inState("STANDBY").equals(leader()), "they are changing places");
    }

    private ApplicationId submit(String name) throws Exception {
        var application = client.createApplication().getApplicationSubmissionContext();
        application.setApplicationName(name);
        application.setUnmanagedAM(true);
        application.setAMContainerSpec(Records.newRecord(ContainerLaunchContext.class));
        return client.submitApplication(application);
    }

    @Override
    void work(int number) throws Exception {
        submit(String.valueOf(number));
    }

    @Override
    String change(String name) throws Exception {
        client.killApplication(submit(name));
        return "an application is submitted and killed";
    }

    @Override
    String leader() throws Exception {
        return inState("ACTIVE");
    }

    private List<String> names(YarnApplicationState state) throws Exception {
        return client.getApplications(EnumSet.of(state)).stream().map(ApplicationReport::getName).toList();
    }

    @Override
    String verify(List<Integer> works, List<String> changes) throws Exception {
        requireAll(works.stream().map(String::valueOf).toList(), names(YarnApplicationState.ACCEPTED));
        requireAll(changes, names(YarnApplicationState.KILLED));
        return "applications";
    }
}
