package headroom;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.node.ArrayNode;
import com.fasterxml.jackson.databind.node.ObjectNode;

/** The resources of an offer that no executor has taken yet. */
final class Offered {
    final JsonNode offer;
    private final ArrayNode resources;

    Offered(JsonNode offer) {
        this.offer = offer;
        this.resources = offer.path("resources").deepCopy();
    }

    boolean has(ExecutorSpec spec) {
        return amount("cpus") >= spec.cores && amount("mem") >= spec.memoryMib;
    }

    private double amount(String name) {
        double sum = 0;
        for (JsonNode resource : resources) {
            sum += resource.path("name").asText().equals(name) ? value(resource) : 0;
        }
        return sum;
    }

    private static double value(JsonNode resource) {
        return resource.path("scalar").path("value").asDouble();
    }

    /** Moves an amount into a task. Each part keeps its role, and whether it is lent. */
    void take(String name, double amount, ArrayNode into) {
        double missing = amount;
        for (JsonNode resource : resources) {
            double part = Math.min(missing, value(resource));
            if (resource.path("name").asText().equals(name) && part > 0) {
                ObjectNode taken = resource.deepCopy();
                taken.putObject("scalar").put("value", part);
                into.add(taken);
                double rest = value(resource) - part;
                ((ObjectNode) resource).putObject("scalar").put("value", rest);
                missing -= part;
            }
        }
    }
}
