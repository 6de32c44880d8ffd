package oxkeeper.test;

import java.util.Locale;

/** What happens at a chosen request. */
public enum Fault {
    /** The connection closes before the request is applied. */
    LOSE_REQUEST,
    /** The request is applied, and the connection closes without a response. */
    LOSE_RESPONSE,
    /** The session expires before the request is applied. */
    EXPIRE;

    String commandWord() {
        return name().toLowerCase(Locale.ROOT).replace('_', '-');
    }

    /** Returns a path prefix that is safe to use in a command. */
    static String checkPrefix(String pathPrefix) {
        if (pathPrefix.indexOf('\n') >= 0) {
            throw new IllegalArgumentException("a path prefix cannot contain a line break");
        }
        return pathPrefix;
    }
}
